package vikdb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// A node resets the connection beyond this, which would hide its error response.
	maxRequestBytes  int = 32 << 20
	maxResponseBytes int = 64 << 20
)

// request is what to send, and what a retry must know about it.
type request struct {
	method, target string
	body           any
	header         http.Header
	isWrite        bool
	// The caller's own. Without one, the client chooses one for each write of keys.
	idempotencyKey string
	// Whether another node may still have what one has discarded.
	readsPast bool
	// Whether the body of a successful response has no end.
	isStream bool
	// How long the node is asked to hold the request.
	pollTime time.Duration
	// These replace the client's defaults unless they are zero.
	timeout, silence time.Duration
	pool             *pool
}

// writesKeys is true for a write that must not be applied twice. Requests about leases can be repeated without harm.
func (r *request) writesKeys() bool { return r.isWrite && strings.HasPrefix(r.target, "/kv/") }

// reply has the fields of all responses. Each route leaves out most of them.
type reply struct {
	item
	// It is nil unless a node has sent the response.
	Success   *bool      `json:"success"`
	Code      string     `json:"code"`
	Error     string     `json:"error"`
	Outcome   string     `json:"outcome"`
	Replayed  bool       `json:"replayed"`
	Succeeded bool       `json:"succeeded"`
	Index     uint64     `json:"index"`
	Oldest    uint64     `json:"oldest"`
	ID        uint64     `json:"id"`
	NextPath  string     `json:"next_path"`
	Items     []item     `json:"items"`
	Results   []item     `json:"results"`
	Gone      []uint64   `json:"gone"`
	Members   []struct{} `json:"members"`
	// Only the status of the cluster has it, instead of "success".
	Replication *bool `json:"replication"`

	status int
	header http.Header
	route  *route
	// The open body of a stream, which the caller must close.
	stream *guardedBody
}

func (r *reply) isFromNode() bool { return r.Success != nil || r.Replication != nil }

// item is a key, a change to one, or the result of an operation.
type item struct {
	Op        string `json:"op"`
	Key       []byte `json:"key"`
	Value     []byte `json:"value"`
	Version   uint64 `json:"version"`
	Lease     uint64 `json:"lease"`
	ExpiresIn *int64 `json:"expires_in"`
	Number    int64  `json:"number"`
	Deleted   int64  `json:"deleted"`
	Omitted   bool   `json:"omitted"`
	Reason    string `json:"reason"`
	Time      string `json:"time"`
	Token     string `json:"token"`
}

// attempt is one exchange with one node.
type attempt struct {
	*request
	route *route
	// The request's own, with the parameters and headers for this attempt.
	url    string
	header http.Header
	body   []byte
	// How long the node may be silent at a time, and when the attempt ends in any case.
	silence  time.Duration
	deadline time.Time
	// Whether there was a connection, so that the node may have got the request.
	wasSent atomic.Bool
}

var errSilent = errors.New("no response in time")

func (a *attempt) run(ctx context.Context) (*reply, error) {
	ctx, cancel := context.WithCancel(ctx)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { a.wasSent.Store(true) },
	})
	outgoing, err := http.NewRequestWithContext(ctx, a.method, a.url, bytes.NewReader(a.body))
	if err != nil {
		cancel()
		return nil, err
	}
	outgoing.Header = a.header
	body := &guardedBody{silence: a.silence, deadline: a.deadline, cancel: cancel}
	body.timer = time.AfterFunc(body.patience(), body.giveUp)
	response, err := a.pool.transports[a.route.position].RoundTrip(outgoing)
	body.timer.Stop()
	if err != nil {
		cancel()
		return nil, body.explain(err)
	}
	body.source = response.Body
	result := &reply{status: response.StatusCode, header: response.Header, route: a.route}
	if a.isStream && result.status == http.StatusOK {
		body.deadline = time.Time{}
		result.stream = body
		return result, nil
	}
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, int64(maxResponseBytes)))
	if err != nil {
		return nil, err
	}
	if json.Unmarshal(text, result) != nil || !result.isFromNode() {
		// A foreign body is not quoted, because it may repeat the request's token.
		result = &reply{status: result.status, header: result.header, route: a.route}
		if bytes.HasPrefix(text, []byte("this port speaks HTTPS")) {
			result.Error = "the node expects TLS: write https://"
		}
	}
	return result, nil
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
