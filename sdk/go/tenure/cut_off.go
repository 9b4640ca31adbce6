package tenure

// Applies a spiffe mount's denials to open gRPC calls and connections.

import (
	"crypto/x509"
	"io"
	"time"
)

// statusDelay is the time that a connection leaves for a server's status to reach the client. It also
// limits the reconnects of a denied client.
const statusDelay = 500 * time.Millisecond

// runUnlessRejected returns the result of a server's handler, or the client's rejection if that is
// earlier. gRPC then sends the status and cancels the call, which also wakes a handler in Recv or Send.
func (t *trustStore) runUnlessRejected(certificate *x509.Certificate, handler func() (any, error)) (any, error) {
	if t.list.Load() == nil {
		return handler()
	}
	client := parseSVID(certificate)
	if rejection := t.checkPeer(client); rejection != nil {
		return nil, rejection
	}

	var response any
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		response, err = handler()
	}()
	if rejection := t.awaitRejection(client, done, nil); rejection != nil {
		return nil, rejection
	}
	return response, err
}

// guard closes a connection if its own certificate is withdrawn, or its server is rejected. A rejected
// client gets a status for each call, and is asked to reconnect, because it may have a new identity.
func (c *expiringConn) guard(t *trustStore, own Certificate, certificate *x509.Certificate) {
	if t.list.Load() == nil {
		return
	}
	peer, isClient := parseSVID(certificate), c.pipe != nil
	if isClient {
		c.writer = checkedWriter{c.writer, t, peer}
	}

	go func() {
		switch rejection := t.awaitRejection(peer, c.open.Done(), own.withdrawn); {
		case c.open.Err() != nil:
		case rejection == nil:
			c.drain.Reset(0)
			if sleep(c.open, statusDelay, nil) {
				c.expire.Reset(0)
			}
		case isClient:
			c.expire.Reset(0)
		case sleep(c.open, statusDelay, nil):
			c.drain.Reset(0)
		}
	}()
}

// checkedWriter sends nothing to a rejected server, even before the connection is closed.
type checkedWriter struct {
	next   io.Writer
	trust  *trustStore
	server svid
}

func (w checkedWriter) Write(p []byte) (int, error) {
	if w.trust.checkPeer(w.server) != nil {
		return 0, errPeerRejected
	}
	return w.next.Write(p)
}
