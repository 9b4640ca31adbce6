package tenure

// Calls that take any path of the HTTP API, without its /v1/.

import (
	"context"
	"sort"
	"time"

	"tenure.example/sdk/go/tenurev1"
)

const pageSize = 500

// Response is everything that the server sent for a generic call.
type Response struct {
	Data     Data
	Warnings []string
	Lease    Lease
	// Auth is the token that the call issued or renewed, if any.
	Auth *TokenInfo
	// Raw is set instead of Data if the body is not JSON, such as a certificate.
	Raw *RawBody
	// Wrap is the wrapping token that the path issued, if any.
	Wrap *WrapInfo
	// Deleted is set if a kv version is deleted or destroyed. Data then has only its metadata.
	Deleted bool
	// PartialStatus is the HTTP status if some items of a batch failed. Data has each item's result.
	PartialStatus int
	// Accessor is the accessor of a credential in Data, such as a secret ID.
	Accessor string
}

// RawBody is a response that is not JSON.
type RawBody struct {
	ContentType string
	Body        []byte
	// Status is the HTTP status. It is 400 or above if the body describes an error.
	Status int
}

// WrapInfo is a response-wrapping token.
type WrapInfo struct {
	Token           Secret
	Accessor        string
	TTL             time.Duration
	CreatedAt       time.Time
	CreationPath    string
	WrappedAccessor string
	Warnings        []string
}

// ListResponse is the content of a directory.
type ListResponse struct {
	// Keys are sorted. Subdirectories end in a slash.
	Keys []string
	// KeyInfo has details by key, on paths that provide them.
	KeyInfo  map[string]Data
	Warnings []string
}

// Read reads a path. The parameters are a struct or a map, or nil.
func (c *Client) Read(ctx context.Context, path string, parameters any) (*Response, error) {
	data, err := encodeObject(parameters)
	if err != nil {
		return nil, err
	}
	r, err := tenurev1.NewSecretsServiceClient(c).Read(ctx, &tenurev1.ReadRequest{Path: path, Data: data})
	if err != nil {
		return nil, err
	}
	response := &Response{Warnings: r.Warnings, Lease: toLease(r), Deleted: r.Deleted}
	return response.complete(r.Data, r.Auth, r.Raw)
}

// Write writes a struct or a map, or nil, to a path.
func (c *Client) Write(ctx context.Context, path string, fields any) (*Response, error) {
	data, err := encodeObject(fields)
	if err != nil {
		return nil, err
	}
	r, err := tenurev1.NewSecretsServiceClient(c).Write(ctx, &tenurev1.WriteRequest{Path: path, Data: data})
	if err != nil {
		return nil, err
	}
	response := &Response{Warnings: r.Warnings, Lease: toLease(r), PartialStatus: int(r.PartialStatus), Accessor: r.Accessor}
	if w := r.WrapInfo; w != nil {
		response.Wrap = &WrapInfo{
			Token: NewSecret(w.Token), Accessor: w.Accessor, TTL: w.Ttl.AsDuration(), CreatedAt: optionalTime(w.CreationTime),
			CreationPath: w.CreationPath, WrappedAccessor: w.WrappedAccessor, Warnings: w.Warnings,
		}
	}
	return response.complete(r.Data, r.Auth, r.Raw)
}

// Patch applies a JSON merge patch to a path.
func (c *Client) Patch(ctx context.Context, path string, fields any) (*Response, error) {
	data, err := encodeObject(fields)
	if err != nil {
		return nil, err
	}
	r, err := tenurev1.NewSecretsServiceClient(c).Patch(ctx, &tenurev1.PatchRequest{Path: path, Data: data})
	if err != nil {
		return nil, err
	}
	return (&Response{Warnings: r.Warnings}).complete(r.Data, nil, nil)
}

// Delete deletes a path. It succeeds even if the path does not exist.
func (c *Client) Delete(ctx context.Context, path string) (*Response, error) {
	r, err := tenurev1.NewSecretsServiceClient(c).Delete(ctx, &tenurev1.DeleteRequest{Path: path})
	if err != nil {
		return nil, err
	}
	return &Response{Warnings: r.Warnings}, nil
}

// List returns all pages of a directory. It fails with [ErrNotFound] if the directory is empty.
func (c *Client) List(ctx context.Context, path string) (*ListResponse, error) {
	request, list := &tenurev1.ListRequest{Path: path, PageSize: pageSize}, &ListResponse{KeyInfo: map[string]Data{}}
	for {
		page, err := tenurev1.NewSecretsServiceClient(c).List(ctx, request)
		if err != nil {
			return nil, err
		}
		list.Keys, list.Warnings = append(list.Keys, page.Keys...), append(list.Warnings, page.Warnings...)
		for key, encoded := range page.KeyInfo {
			var info Data
			if err := decodeJSON([]byte(encoded), &info); err != nil {
				return nil, err
			}
			list.KeyInfo[key] = info
		}
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			list.Keys, list.Warnings = sortedSet(list.Keys), sortedSet(list.Warnings)
			return list, nil
		}
	}
}

func (r *Response) complete(data []byte, auth *tenurev1.Auth, raw *tenurev1.RawBody) (*Response, error) {
	if auth != nil {
		r.Auth = TokenInfoFromAuth(auth)
	}
	if raw != nil {
		r.Raw = &RawBody{raw.ContentType, raw.Body, int(raw.HttpStatus)}
	}
	if err := decodeJSON(data, &r.Data); err != nil {
		return nil, err
	}
	return r, nil
}

// sortedSet sorts values in place, and removes duplicates.
func sortedSet(values []string) []string {
	sort.Strings(values)
	unique := values[:0]
	for _, value := range values {
		if len(unique) == 0 || value != unique[len(unique)-1] {
			unique = append(unique, value)
		}
	}
	return unique
}
