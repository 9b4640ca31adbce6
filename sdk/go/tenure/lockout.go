package tenure

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"tenure.example/sdk/go/tenurev1"
)

// lockoutGuard keeps a session from resending a secret ID or password that the server rejected,
// which would lock out the user or every client of the role. It compares requests, so it also
// covers custom auth methods.
type lockoutGuard struct {
	// rejected maps the hashes of login requests to their errors.
	rejected sync.Map
}

// check calls send, unless the server has rejected the same login. A nil guard always calls it.
func (g *lockoutGuard) check(namespace string, request proto.Message, send func() error) error {
	if g == nil || !canLockOut(request) {
		return send()
	}
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(request)
	if err != nil {
		return err
	}
	hash := sha256.Sum256(append([]byte(namespace+"\x00"), encoded...))
	if rejection, ok := g.rejected.Load(hash); ok {
		return rejection.(error)
	}

	// ENTITY_DISABLED also matches ErrWrongCredentials, but does not count towards a lockout.
	if err = send(); reasonOf(err) == "WRONG_CREDENTIALS" {
		g.rejected.Store(hash, err)
	}
	return err
}

// canLockOut reports whether a request is an AppRole, userpass or LDAP login.
func canLockOut(request proto.Message) bool {
	var data []byte
	switch request := request.(type) {
	case *tenurev1.LoginAppRoleRequest, *tenurev1.LoginUserpassRequest:
		return true
	case *tenurev1.LoginRequest:
		data = request.GetData()
	case *tenurev1.WriteRequest:
		// The path can start with a namespace.
		if strings.Contains("/"+request.GetPath(), "/auth/") {
			data = request.GetData()
		}
	}
	return bytes.Contains(data, []byte(`"role_id"`)) || bytes.Contains(data, []byte(`"password"`))
}
