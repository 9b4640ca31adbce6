package tenure

// HTTP/2 connections that are drained before a given time, and closed at it.
//
// grpc-go has only one age limit for all of a server's connections, and none for a client's. So a
// connection inserts a GOAWAY frame (RFC 9113, section 6.8) into the bytes from the server to the
// client. The client then makes new calls on a new connection, and closes this one when it is idle.
// No other byte may be changed or reordered.

import (
	"context"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// minDrainDelay limits reconnects while a certificate is about to expire without a replacement.
	minDrainDelay = 100 * time.Millisecond

	frameHeaderBytes  = 9
	frameHeaders      = 0x1
	frameGoAway       = 0x7
	frameContinuation = 0x9
	flagEndHeaders    = 0x4
)

// goAwayFrame has the highest stream ID and no error, so every call in flight continues.
var goAwayFrame = []byte{0, 0, 8, frameGoAway, 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0}

type expiringConn struct {
	net.Conn
	reader        io.Reader
	writer        io.Writer
	drain, expire *time.Timer
	// pipe is nil on a server.
	pipe *io.PipeReader
	// open ends when the connection is closed.
	open       context.Context
	markClosed context.CancelFunc
}

// newServerConn wraps conn, the TLS connection over raw.
func newServerConn(conn, raw net.Conn, expiry time.Time) *expiringConn {
	frames := &goAwayWriter{next: conn}
	c := &expiringConn{Conn: conn, reader: conn, writer: frames}
	c.schedule(frames, raw, expiry)
	return c
}

// newClientConn is like newServerConn. It reads through a pipe, so that an idle client is woken.
// It is also drained when sourceClosed is closed.
func newClientConn(conn, raw net.Conn, expiry time.Time, sourceClosed <-chan struct{}) *expiringConn {
	reader, writer := io.Pipe()
	frames := &goAwayWriter{next: writer}
	disconnected := make(chan struct{})
	go func() {
		defer close(disconnected)
		_, err := io.Copy(frames, conn)
		_ = writer.CloseWithError(err)
	}()
	go func() {
		select {
		case <-sourceClosed:
			frames.goAway()
		case <-disconnected:
		}
	}()

	c := &expiringConn{Conn: conn, reader: reader, writer: conn, pipe: reader}
	c.schedule(frames, raw, expiry)
	return c
}

// schedule leaves the calls in flight at least half of the remaining time.
func (c *expiringConn) schedule(frames *goAwayWriter, raw net.Conn, expiry time.Time) {
	c.open, c.markClosed = context.WithCancel(context.Background())
	remaining := time.Until(expiry)
	c.drain = time.AfterFunc(clamp(remaining/2-jitter(remaining/20), minDrainDelay, forever), frames.goAway)
	// Closing the TLS connection could wait for a peer that does not read.
	c.expire = time.AfterFunc(remaining, func() { _ = raw.Close() })
}

func (c *expiringConn) Read(p []byte) (int, error)  { return c.reader.Read(p) }
func (c *expiringConn) Write(p []byte) (int, error) { return c.writer.Write(p) }

func (c *expiringConn) Close() error {
	c.markClosed()
	c.drain.Stop()
	c.expire.Stop()
	if c.pipe != nil {
		_ = c.pipe.Close()
	}
	return c.Conn.Close()
}

// goAwayWriter forwards a server's frames, and can insert a GOAWAY between two of them.
type goAwayWriter struct {
	mu   sync.Mutex
	next io.Writer
	// header holds the part of the current frame's header that was written, until it is complete.
	header      []byte
	payloadLeft int
	// mayFollow is false before the server's first frame, and within a block of header frames.
	mayFollow bool
	wanted    bool
	// gone is set after any GOAWAY. A later one must not raise the last stream ID.
	gone bool
}

func (w *goAwayWriter) goAway() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wanted = true
	// gRPC notices a broken connection by itself.
	_ = w.insertIfDue()
}

func (w *goAwayWriter) Write(p []byte) (written int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for written < len(p) && err == nil {
		end := written
		for end < len(p) && !w.isDue() {
			end += w.advance(p[end:])
		}

		var n int
		n, err = w.next.Write(p[written:end])
		written += n
		if err == nil {
			err = w.insertIfDue()
		}
	}
	return written, err
}

// advance passes over the current payload, or one byte of a header, and returns the bytes used of p.
func (w *goAwayWriter) advance(p []byte) int {
	if w.payloadLeft >= len(p) {
		w.payloadLeft -= len(p)
		return len(p)
	}
	if n := w.payloadLeft; n > 0 {
		w.payloadLeft = 0
		return n
	}

	if w.header = append(w.header, p[0]); len(w.header) == frameHeaderBytes {
		kind, flags := w.header[3], w.header[4]
		w.payloadLeft = int(w.header[0])<<16 | int(w.header[1])<<8 | int(w.header[2])
		w.mayFollow = (kind != frameHeaders && kind != frameContinuation) || flags&flagEndHeaders != 0
		w.gone = w.gone || kind == frameGoAway
		w.header = w.header[:0]
	}
	return 1
}

func (w *goAwayWriter) isDue() bool {
	return w.wanted && !w.gone && w.mayFollow && len(w.header) == 0 && w.payloadLeft == 0
}

func (w *goAwayWriter) insertIfDue() error {
	if !w.isDue() {
		return nil
	}
	w.gone = true
	_, err := w.next.Write(goAwayFrame)
	return err
}
