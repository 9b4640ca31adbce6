package tenure

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"tenure.example/sdk/go/tenurev1"
)

// Transit is a transit mount. For batches, use tenurev1.NewTransitServiceClient(client).
type Transit struct {
	stub  tenurev1.TransitServiceClient
	mount string
}

// TransitOption sets an optional field of a request. A call fails if it has no such field.
type TransitOption struct {
	field protoreflect.Name
	value protoreflect.Value
}

// KeyContext sets the context from which a derived key is derived.
func KeyContext(context []byte) TransitOption {
	return TransitOption{"context", protoreflect.ValueOfBytes(context)}
}

// AssociatedData sets data that is authenticated but not encrypted.
func AssociatedData(data []byte) TransitOption {
	return TransitOption{"associated_data", protoreflect.ValueOfBytes(data)}
}

// KeyVersion selects a version of the key instead of the latest.
func KeyVersion(version uint32) TransitOption {
	return TransitOption{"key_version", protoreflect.ValueOfUint32(version)}
}

// SignatureOptions selects the algorithms of Sign, Verify and VerifyHMAC.
func SignatureOptions(options *tenurev1.SignatureOptions) TransitOption {
	own := &tenurev1.SignatureOptions{}
	proto.Merge(own, options)
	return TransitOption{"options", protoreflect.ValueOfMessage(own.ProtoReflect())}
}

// HMACAlgorithm selects the hash function of HMAC.
func HMACAlgorithm(algorithm tenurev1.HashAlgorithm) TransitOption {
	return TransitOption{"hash_algorithm", protoreflect.ValueOfEnum(algorithm.Number())}
}

// Transit returns the transit engine at a mount. An empty mount selects "transit".
func (c *Client) Transit(mount string) Transit {
	return Transit{tenurev1.NewTransitServiceClient(c), mount}
}

// Encrypt returns the ciphertext of plaintext.
func (t Transit) Encrypt(ctx context.Context, key string, plaintext []byte, options ...TransitOption) (string, error) {
	r, err := callTransit(ctx, t.stub.Encrypt, &tenurev1.EncryptRequest{Mount: t.mount, Key: key, Plaintext: plaintext}, options)
	return r.GetCiphertext(), err
}

// Decrypt returns the plaintext of ciphertext.
func (t Transit) Decrypt(ctx context.Context, key, ciphertext string, options ...TransitOption) ([]byte, error) {
	r, err := callTransit(ctx, t.stub.Decrypt, &tenurev1.DecryptRequest{Mount: t.mount, Key: key, Ciphertext: ciphertext}, options)
	return r.GetPlaintext(), err
}

// Rewrap encrypts a ciphertext again with the latest key version, without revealing its plaintext.
func (t Transit) Rewrap(ctx context.Context, key, ciphertext string, options ...TransitOption) (string, error) {
	request := &tenurev1.RewrapCiphertextRequest{Mount: t.mount, Key: key, Ciphertext: ciphertext}
	r, err := callTransit(ctx, t.stub.RewrapCiphertext, request, options)
	return r.GetCiphertext(), err
}

// Sign returns the signature of input.
func (t Transit) Sign(ctx context.Context, key string, input []byte, options ...TransitOption) (string, error) {
	r, err := callTransit(ctx, t.stub.Sign, &tenurev1.SignRequest{Mount: t.mount, Key: key, Input: input}, options)
	return r.GetSignature(), err
}

// Verify reports whether signature is valid for input.
func (t Transit) Verify(ctx context.Context, key string, input []byte, signature string, options ...TransitOption) (bool, error) {
	r, err := callTransit(ctx, t.stub.Verify, &tenurev1.VerifyRequest{Mount: t.mount, Key: key, Input: input, Signature: signature}, options)
	return r.GetValid(), err
}

// HMAC returns the HMAC of input.
func (t Transit) HMAC(ctx context.Context, key string, input []byte, options ...TransitOption) (string, error) {
	r, err := callTransit(ctx, t.stub.GenerateHmac, &tenurev1.GenerateHmacRequest{Mount: t.mount, Key: key, Input: input}, options)
	return r.GetHmac(), err
}

// VerifyHMAC reports whether hmac is valid for input.
func (t Transit) VerifyHMAC(ctx context.Context, key string, input []byte, hmac string, options ...TransitOption) (bool, error) {
	r, err := callTransit(ctx, t.stub.Verify, &tenurev1.VerifyRequest{Mount: t.mount, Key: key, Input: input, Hmac: hmac}, options)
	return r.GetValid(), err
}

// GenerateDataKey returns a new random key of this many bits, and its ciphertext under key.
func (t Transit) GenerateDataKey(ctx context.Context, key string, bits uint32, options ...TransitOption) (plaintext []byte, ciphertext string, err error) {
	r, err := callTransit(ctx, t.stub.GenerateDataKey, &tenurev1.GenerateDataKeyRequest{Mount: t.mount, Key: key, Bits: bits}, options)
	return r.GetPlaintext(), r.GetCiphertext(), err
}

func callTransit[Request proto.Message, Response any](
	ctx context.Context, method func(context.Context, Request, ...grpc.CallOption) (*Response, error),
	request Request, options []TransitOption,
) (*Response, error) {
	message := request.ProtoReflect()
	for _, option := range options {
		field := message.Descriptor().Fields().ByName(option.field)
		if field == nil {
			return nil, fmt.Errorf("tenure: the option %q does not apply to %s", option.field, message.Descriptor().Name())
		}
		message.Set(field, option.value)
	}
	return method(ctx, request)
}
