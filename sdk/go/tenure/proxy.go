package tenure

// Recognizes the failures of a proxy. The server and the agent give their errors a
// reason, so a status without one is never Tenure's decision. grpc-go describes such failures only
// in text, whose wording depends on its version.

import (
	"fmt"
	"net"
	"regexp"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	http2Advice = "gRPC needs HTTP/2 both to the proxy and from the proxy to Tenure; see docs/operations/load-balancers.md"

	payloadTooLarge = "413"

	frameHeaderLength = 9
	settingsFrameType = 4
	tlsAlertType      = 21
)

var (
	alpnFailure     = regexp.MustCompile(`no application protocol|missing selected ALPN`)
	missingTrailers = regexp.MustCompile(`without sending trailers`)
	brokenStream    = regexp.MustCompile(`terminated by RST_STREAM|unexpected EOF`)
	goAway          = regexp.MustCompile(`^(the connection is draining|the stream is rejected because server is draining the connection)$`)
	httpStatus      = regexp.MustCompile(`HTTP status code (?:received from server: )?(\d{3})`)
	// protocolStatus matches the statuses with which proxies reject gRPC itself.
	protocolStatus = regexp.MustCompile(`^(400|405|411|415|426|464|501|505)$`)
	// localFailure matches grpc-go's own errors about a message or its metadata.
	localFailure = regexp.MustCompile(`^(grpc: |trying to send message|header (key|list size)|there is an empty key)`)
)

// explainProxyFailure rewrites an error that a proxy caused. Its outcome is always unknown.
func (e *Error) explainProxyFailure() {
	if e.Reason != "" {
		return
	}

	switch found := httpStatus.FindStringSubmatch(e.Message); {
	case found != nil:
		e.Message = "a proxy responded with HTTP status " + found[1] + " instead of a gRPC status"
		if protocolStatus.MatchString(found[1]) {
			e.Message, e.suggestsHTTP1 = e.Message+": "+http2Advice, true
		}
		if found[1] != payloadTooLarge {
			e.Code, e.rejectedByProxy = codes.Unavailable, e.Code != codes.Unavailable
		}
	case missingTrailers.MatchString(e.Message):
		e.Code, e.suggestsHTTP1 = codes.Unavailable, true
		e.Message = "a proxy dropped the response's trailers: " + http2Advice
	case e.Code == codes.Canceled, e.Code == codes.Internal && brokenStream.MatchString(e.Message):
		// A proxy resets a stream whose node has failed. A replaced connection also cancels its calls.
		e.Code = codes.Unavailable
	case e.Code == codes.Unavailable, e.Code == codes.DeadlineExceeded:
		return
	case (e.Code == codes.Internal || e.Code == codes.ResourceExhausted) && localFailure.MatchString(e.Message):
		return
	default:
		e.Message = fmt.Sprintf("a proxy responded instead of Tenure, with the status %v %q", e.Code, e.Message)
		e.Code, e.rejectedByProxy = codes.Unavailable, true
	}

	e.MaybeApplied, e.status = true, nil
}

// isExcludedByGoAway reports whether the peer's GOAWAY frame stated that it did not process the call.
func isExcludedByGoAway(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unavailable && goAway.MatchString(s.Message())
}

// requireHTTP2 makes the error match [ErrHTTP2Required].
func (e *Error) requireHTTP2() {
	e.Code, e.misconfiguration, e.status = codes.Unavailable, ErrHTTP2Required, nil
}

// prefaceConn records whether the peer starts with a SETTINGS frame, as every HTTP/2 server does.
type prefaceConn struct {
	net.Conn
	node   *node
	header []byte
}

func (c *prefaceConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	if len(c.header) == frameHeaderLength {
		return count, err
	}

	for i := 0; i < count && len(c.header) < frameHeaderLength; i++ {
		c.header = append(c.header, buffer[i])
	}
	if len(c.header) == frameHeaderLength {
		// A TLS alert means that the address has the wrong scheme.
		c.node.lacksHTTP2.Store(c.header[3] != settingsFrameType && c.header[0] != tlsAlertType)
	}
	return count, err
}
