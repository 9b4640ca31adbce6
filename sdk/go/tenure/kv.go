package tenure

import (
	"context"
	"errors"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

// KV is a kv mount of either version. Paths are relative to the mount, without data/. Each write
// takes effect once, even if it is retried.
type KV struct {
	client *Client
	mount  string
}

// KVSecret is one version of a secret.
type KVSecret struct {
	Data Data
	// Version is 0 in kv version 1.
	Version        uint64
	CreatedAt      time.Time
	CustomMetadata map[string]string
}

// WriteOption is an option of [KV.Put] and [KV.Patch].
type WriteOption func(*writeSettings)

type writeSettings struct{ cas *uint64 }

// CAS makes a write fail with [ErrCASMismatch] unless this is the current version. Zero requires
// that the secret does not exist.
func CAS(version uint64) WriteOption {
	return func(s *writeSettings) { s.cas = &version }
}

// KV returns the kv engine at a mount. An empty mount selects "secret".
func (c *Client) KV(mount string) KV { return KV{c, orDefault(mount, "secret")} }

func (kv KV) stub() tenurev1.KvServiceClient { return tenurev1.NewKvServiceClient(kv.client) }

// Get returns the latest version of a secret.
func (kv KV) Get(ctx context.Context, path string) (KVSecret, error) {
	return kv.GetVersion(ctx, path, 0)
}

// GetVersion returns a version of a secret, or for zero, the latest.
func (kv KV) GetVersion(ctx context.Context, path string, version uint64) (KVSecret, error) {
	response, err := kv.stub().GetSecret(ctx, &tenurev1.GetSecretRequest{Mount: kv.mount, Path: path, Version: version})
	if err != nil {
		return KVSecret{}, err
	}
	s := response.GetSecret()
	secret := KVSecret{Version: s.GetVersion(), CreatedAt: optionalTime(s.GetCreateTime()), CustomMetadata: s.GetCustomMetadata()}
	err = decodeJSON([]byte(s.GetJson()), &secret.Data)
	return secret, err
}

// Put creates or replaces a secret with a struct or a map, and returns the new version.
func (kv KV) Put(ctx context.Context, path string, data any, options ...WriteOption) (uint64, error) {
	encoded, cas, err := prepareWrite(data, options)
	if err != nil {
		return 0, err
	}
	response, err := kv.stub().PutSecret(ctx, &tenurev1.PutSecretRequest{Mount: kv.mount, Path: path, Json: encoded, Cas: cas})
	return response.GetVersion(), err
}

// Patch changes some fields of a secret, and returns the new version. A nil value removes a field.
func (kv KV) Patch(ctx context.Context, path string, data any, options ...WriteOption) (uint64, error) {
	encoded, cas, err := prepareWrite(data, options)
	if err != nil {
		return 0, err
	}
	response, err := kv.stub().PatchSecret(ctx, &tenurev1.PatchSecretRequest{Mount: kv.mount, Path: path, Json: encoded, Cas: cas})
	return response.GetVersion(), err
}

func prepareWrite(data any, options []WriteOption) (string, *uint64, error) {
	var settings writeSettings
	for _, option := range options {
		option(&settings)
	}
	encoded, err := encodeObject(data)
	return string(encoded), settings.cas, err
}

// List returns the sorted names in a directory. Subdirectories end in a slash.
func (kv KV) List(ctx context.Context, path string) ([]string, error) {
	return kv.list(ctx, path, false)
}

// ListRecursive returns the sorted paths of all secrets below a directory, relative to it.
func (kv KV) ListRecursive(ctx context.Context, path string) ([]string, error) {
	return kv.list(ctx, path, true)
}

func (kv KV) list(ctx context.Context, path string, recursive bool) (names []string, err error) {
	request := &tenurev1.ListSecretsRequest{Mount: kv.mount, Path: path, Recursive: recursive, PageSize: pageSize}
	for {
		page, err := kv.stub().ListSecrets(ctx, request)
		if err != nil {
			return nil, err
		}
		names = append(names, page.Keys...)
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return sortedSet(names), nil
		}
	}
}

// Metadata returns a secret's versions and settings, without its data.
func (kv KV) Metadata(ctx context.Context, path string) (*tenurev1.GetSecretMetadataResponse, error) {
	return kv.stub().GetSecretMetadata(ctx, &tenurev1.GetSecretMetadataRequest{Mount: kv.mount, Path: path})
}

// Delete deletes the latest version of a secret. In kv version 2, Undelete restores it.
func (kv KV) Delete(ctx context.Context, path string) error {
	_, err := kv.stub().DeleteSecret(ctx, &tenurev1.DeleteSecretRequest{Mount: kv.mount, Path: path})
	return err
}

// DeleteVersions deletes versions of a secret.
func (kv KV) DeleteVersions(ctx context.Context, path string, versions ...uint64) error {
	// The server would take an empty list to mean the latest version.
	if len(versions) == 0 {
		return errors.New("tenure: no version to delete was specified; Delete deletes the latest")
	}
	_, err := kv.stub().DeleteSecret(ctx, &tenurev1.DeleteSecretRequest{Mount: kv.mount, Path: path, Versions: versions})
	return err
}

// Undelete restores deleted versions.
func (kv KV) Undelete(ctx context.Context, path string, versions ...uint64) error {
	_, err := kv.stub().UndeleteSecret(ctx, &tenurev1.UndeleteSecretRequest{Mount: kv.mount, Path: path, Versions: versions})
	return err
}

// Destroy permanently removes versions.
func (kv KV) Destroy(ctx context.Context, path string, versions ...uint64) error {
	_, err := kv.stub().DestroySecret(ctx, &tenurev1.DestroySecretRequest{Mount: kv.mount, Path: path, Versions: versions})
	return err
}

// DestroyAll permanently removes a secret, with all its versions and its metadata.
func (kv KV) DestroyAll(ctx context.Context, path string) error {
	_, err := kv.stub().DestroySecret(ctx, &tenurev1.DestroySecretRequest{Mount: kv.mount, Path: path, AllVersions: true})
	return err
}
