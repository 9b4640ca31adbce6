package tenure

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sort"
)

const redacted = "[redacted tenure.Secret]"

// Secret is a token, password or key. It is redacted when it is printed, logged or encoded.
type Secret struct {
	// A pointer, because fmt calls no methods on unexported fields of the caller's structs.
	value *string
}

// NewSecret wraps a value.
func NewSecret(value string) Secret { return Secret{&value} }

// Expose returns the value.
func (s Secret) Expose() string {
	if s.value == nil {
		return ""
	}
	return *s.value
}

// String returns a placeholder.
func (Secret) String() string { return redacted }

// MarshalText returns a placeholder.
func (Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// UnmarshalText stores a value, so that [Data.Decode] can fill a field of this type. It rejects the
// placeholder that MarshalText returns.
func (s *Secret) UnmarshalText(text []byte) error {
	if string(text) == redacted {
		return errors.New("tenure: the value is a redacted Secret; call Expose before you encode one")
	}
	*s = NewSecret(string(text))
	return nil
}

// Data is a JSON object from the server. Numbers are [json.Number], so none loses precision.
// Package fmt prints only its keys.
type Data map[string]any

// Decode stores the object in the struct or map that target points to, as [json.Unmarshal] does.
func (d Data) Decode(target any) error {
	encoded, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return decodeJSON(encoded, target)
}

// String returns the keys, without their values.
func (d Data) String() string {
	keys := make([]string, 0, len(d))
	for key := range d {
		keys = append(keys, key)
	}
	sort.Strings(keys)
	return fmt.Sprintf("tenure.Data%q", keys)
}

// Format prints the keys, whatever the verb.
func (d Data) Format(state fmt.State, _ rune) { _, _ = io.WriteString(state, d.String()) }

// decodeJSON leaves target unchanged if encoded is empty.
func decodeJSON(encoded []byte, target any) error {
	if len(encoded) == 0 {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(target); err != nil {
		return decodeError{err}
	}
	return nil
}

// decodeError omits the message of its cause, which can quote a secret value.
type decodeError struct{ cause error }

func (e decodeError) Unwrap() error { return e.cause }

func (e decodeError) Error() string {
	const prefix = "tenure: failed to decode the response's data: "
	var mismatch *json.UnmarshalTypeError
	if errors.As(e.cause, &mismatch) {
		return fmt.Sprintf("%sthe field %q is not a valid %v", prefix, mismatch.Field, mismatch.Type)
	}
	return fmt.Sprintf("%s%T; use errors.Unwrap for details, which can contain a secret", prefix, e.cause)
}

// encodeObject encodes a struct or a map. A nil value is an empty object.
func encodeObject(value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	switch {
	case err != nil:
		return nil, fmt.Errorf("tenure: failed to encode the request's data: %w", err)
	case string(encoded) == "null":
		return []byte("{}"), nil
	case encoded[0] != '{':
		return nil, fmt.Errorf("tenure: the request's data must be a struct or a map, not %T", value)
	case bytes.Contains(encoded, []byte(`"`+redacted+`"`)):
		return nil, errors.New("tenure: the request's data holds a Secret, which would be sent redacted; call Expose")
	}
	return encoded, nil
}
