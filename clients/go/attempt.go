package vikdb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// A smaller body is sent in one flight of packets.
	minUploadBytes      int           = 16 << 10
	uploadCheckInterval time.Duration = 250 * time.Millisecond
)

// attempt is one exchange with one node.
type attempt struct {
	*request
	client *Client
	route  *route
	// The request's own, with the parameters and headers for this attempt.
	url    string
	header http.Header
	body   []byte
	// How long the node may be silent at a time, and when the attempt ends in any case unless that is zero.
	silence  time.Duration
	deadline time.Time
	// Whether there was a connection, so that the node may have got the request; and whether all of it has left.
	wasSent, isWritten atomic.Bool
	// Whether that connection was waiting in its pool.
	wasIdle    atomic.Bool
	connection atomic.Pointer[net.Conn]
	over       <-chan struct{}
	// Unless it is nil, it is called before anything is sent, and may change the bytes of the body.
	onConnection func()
}

func (c *Client) newAttempt(r *request, route *route, token string, isForwarded bool, body []byte) *attempt {
	a := &attempt{request: r, client: c, route: route, header: route.header(), body: body}
	for name, values := range r.header {
		a.header[name] = values
	}
	set := func(name, value string, isWanted bool) {
		if isWanted {
			a.header[name] = []string{value}
		}
	}
	set("Content-Type", "application/json", body != nil)
	set("Authorization", "Bearer "+token, token != "")
	// In its canonical form, the name would let net/http repeat the request unseen, which would hide its outcome.
	set("idempotency-key", r.idempotencyKey, r.idempotencyKey != "")
	target := r.target
	if r.writesKeys() {
		target = withParameter(target, "forward", strconv.FormatBool(isForwarded))
	}
	a.url = c.endpoints[route.position] + target
	return a
}

type attemptKey struct{}

func attemptOf(ctx context.Context) *attempt {
	a, _ := ctx.Value(attemptKey{}).(*attempt)
	return a
}

var errSilent = errors.New("no response in time")

func (a *attempt) run(ctx context.Context) (*reply, error) {
	ctx, cancel := context.WithCancel(context.WithValue(ctx, attemptKey{}, a))
	a.over = ctx.Done()
	body := &guardedBody{silence: a.silence, deadline: a.deadline, cancel: cancel}
	body.timer = time.AfterFunc(body.patience(), body.giveUp)
	response, err := a.roundTrip(ctx, func() { body.timer.Reset(body.patience()) })
	body.timer.Stop()
	if err != nil {
		cancel()
		return nil, body.explain(err)
	}
	body.source = response.Body
	result := &reply{status: response.StatusCode, header: response.Header, route: a.route}
	if coding := response.Header.Get("Content-Encoding"); coding != "" && !strings.EqualFold(coding, "identity") {
		body.Close()
		result.Error = fmt.Sprintf("a proxy has compressed the response with %.20q: turn that off for VikDB", coding)
		return result, nil
	}
	if a.isStream && result.status == http.StatusOK {
		body.deadline = time.Time{}
		result.stream = body
		return result, nil
	}
	defer body.Close()
	// The length is -1 if it is unknown. A buffer that grows would leave several times the body as garbage.
	buffer := bytes.NewBuffer(make([]byte, 0, least(response.ContentLength, int64(maxResponseBytes))+bytes.MinRead))
	if _, err := buffer.ReadFrom(io.LimitReader(body, int64(maxResponseBytes))); err != nil {
		return nil, err
	}
	text := buffer.Bytes()
	if json.Unmarshal(text, result) != nil || !result.isFromNode() {
		// A foreign body is not quoted, because it may repeat the request's token.
		result = &reply{status: result.status, header: result.header, route: a.route}
		if bytes.HasPrefix(text, []byte("this port speaks HTTPS")) {
			result.Error = "the node expects TLS: write https://"
		}
	}
	return result, nil
}

// roundTrip waits for the head of the response. Until it returns, it reports whenever more of an upload has arrived.
func (a *attempt) roundTrip(ctx context.Context, noteProgress func()) (*http.Response, error) {
	outgoing, err := http.NewRequestWithContext(ctx, a.method, a.url, bytes.NewReader(a.body))
	if err != nil {
		return nil, err
	}
	outgoing.Header, outgoing.Host = a.header, hostField(a.client.endpoints[a.route.position])
	if len(a.body) >= minUploadBytes {
		progress := &upload{ReadCloser: outgoing.Body, connection: &a.connection}
		outgoing.Body = progress
		stop := make(chan struct{})
		go progress.observe(stop, noteProgress)
		defer func() { stop <- struct{}{} }()
	}
	return a.client.transport.RoundTrip(outgoing)
}

// poolTransport sends each request over the connections that its attempt has chosen. It traces the request below
// WrapTransport, because a wrapper may also send it to a fake connection, as httputil.DumpRequestOut does.
type poolTransport struct{}

func (poolTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	a := attemptOf(request.Context())
	if a == nil {
		return nil, invalid("the result of WrapTransport must keep each request's context")
	}
	traced := httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			if a.onConnection != nil {
				a.onConnection()
			}
			a.wasSent.Store(true)
			a.wasIdle.Store(info.WasIdle)
			a.connection.Store(&info.Conn)
		},
		WroteRequest: func(httptrace.WroteRequestInfo) { a.isWritten.Store(true) },
	})
	return a.pool.transports[a.route.position].RoundTrip(request.WithContext(traced))
}

// upload is a request's body that knows how much of it has arrived. The kernel may hold megabytes that have not.
type upload struct {
	io.ReadCloser
	taken      atomic.Int64
	connection *atomic.Pointer[net.Conn]
}

func (u *upload) Read(buffer []byte) (int, error) {
	count, err := u.ReadCloser.Read(buffer)
	u.taken.Add(int64(count))
	return count, err
}

func (u *upload) observe(stop <-chan struct{}, noteProgress func()) {
	ticker := time.NewTicker(uploadCheckInterval)
	defer ticker.Stop()
	for arrived := int64(0); ; {
		select {
		case <-stop:
			return
		case <-ticker.C:
		}
		if connection := u.connection.Load(); connection != nil {
			if count := u.taken.Load() - unacknowledgedBytes(*connection); count != arrived {
				arrived = count
				noteProgress()
			}
		}
	}
}

// guardedBody is a response's body that fails when its node falls silent. Time between reads does not count.
type guardedBody struct {
	source   io.ReadCloser
	silence  time.Duration
	deadline time.Time
	timer    *time.Timer
	cancel   context.CancelFunc
	isSilent atomic.Bool
}

func (b *guardedBody) Read(buffer []byte) (int, error) {
	b.timer.Reset(b.patience())
	count, err := b.source.Read(buffer)
	b.timer.Stop()
	return count, b.explain(err)
}

func (b *guardedBody) Close() {
	b.source.Close()
	b.cancel()
}

func (b *guardedBody) patience() time.Duration {
	if b.deadline.IsZero() {
		return b.silence
	}
	return least(b.silence, time.Until(b.deadline))
}

func (b *guardedBody) giveUp() {
	b.isSilent.Store(true)
	b.cancel()
}

func (b *guardedBody) explain(err error) error {
	if err != nil && err != io.EOF && b.isSilent.Load() {
		return errSilent
	}
	return err
}
