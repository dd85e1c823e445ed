package vikdb

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// A larger call goes alone.
	maxMemberBytes int = 4 << 10
	maxGroupBytes  int = 1 << 20
	// More than an element has besides the call's target, key and body, even if each character of the key is escaped.
	memberOverheadBytes int = 2 << 10
)

// groupKind says how gets, or writes, travel together.
type groupKind struct {
	target, opening string
	maxMembers      int
	isWrite         bool
	header          http.Header
	appendElement   func(body []byte, k *call) []byte
	// It handles a response with status 200, and leaves out the members for which that has no result.
	deliver func(g *group, r *reply) error
}

var (
	groupedGets = &groupKind{
		target: "/kv/txn", opening: `{"then":[`, maxMembers: 128, appendElement: appendGet, deliver: deliverGets,
		// The group's callers wait for its whole response, so large values travel alone.
		header: http.Header{"Vik-Max-Bytes": {strconv.Itoa(256 << 10)}},
	}
	groupedWrites = &groupKind{
		target: "/kv/multi", opening: `{"requests":[`, maxMembers: 256, isWrite: true, appendElement: appendWrite,
		deliver: deliverWrites,
	}

	errNoResult error = errors.New("the response ended before this call's result")
)

// group is the attempts of several calls in one exchange. It belongs to the client, so no caller's context ends it.
type group struct {
	grouper *grouper
	key     queueKey
	route   *route
	// Counts the members whose callers have not woken yet.
	asleep sync.WaitGroup

	// The grouper's mutex guards the rest.
	members []*member
	bytes   int
	// The earliest of those members' that have no timer; zero if there is none.
	deadline time.Time
	// How many members have not left.
	remaining int
	// They are nil until the exchange begins.
	attempt *attempt
	cancel  context.CancelFunc
	// Set once there is a connection. From then on, the members are those of the request, in its order.
	isSealed bool
}

// member is one call's place in a group.
type member struct {
	group *group
	// Only what never changes is read from it.
	call                *call
	done                chan struct{}
	hasLeft, isFinished bool
	// Whether its call ends before the node has had its time. That must not cut the exchange short for the others.
	needsTimer bool
	outcome
}

// outcome says how a member's wait has ended. If all is zero but wasSent, the call must try again alone.
type outcome struct {
	reply   *reply
	err     error
	wasSent bool
	// The member was the only one, and gets the lane for an ordinary request.
	lane *lane
}

func (m *member) finish(result outcome) {
	if !m.isFinished {
		m.isFinished, m.outcome = true, result
		close(m.done)
	}
}

func (g *group) add(k *call, now time.Time) *member {
	m := &member{group: g, call: k, done: make(chan struct{}), needsTimer: k.deadline.Sub(now) < 2*k.silence}
	if !m.needsTimer && (g.deadline.IsZero() || k.deadline.Before(g.deadline)) {
		g.deadline = k.deadline
	}
	g.members = append(g.members, m)
	g.bytes += len(k.target) + len(k.encodedBody) + 6*len(k.idempotencyKey) + 128
	g.remaining++
	g.asleep.Add(1)
	return m
}

func (g *group) isFull() bool {
	return len(g.members) == g.key.kind.maxMembers || g.bytes > maxGroupBytes-maxMemberBytes-memberOverheadBytes
}

// leave is for a caller that has stopped waiting. It returns the exchange, if that has begun, and whether the call is
// in it. If the member has just been finished, it reports that it has not left.
func (m *member) leave() (a *attempt, wasSent, hasLeft bool) {
	g := m.group
	g.grouper.mutex.Lock()
	defer g.grouper.mutex.Unlock()
	if m.isFinished {
		return nil, false, false
	}
	m.hasLeft = true
	if g.remaining--; g.remaining == 0 && g.cancel != nil && !g.isSealed {
		g.cancel()
	}
	return g.attempt, g.isSealed, true
}

// send makes the exchange, and then releases the lane unless that is nil.
func (g *group) send(l *lane) {
	if l != nil {
		defer g.grouper.releaseOnceQuiet(l)
		defer g.asleep.Wait()
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a := g.begin(cancel)
	if a == nil {
		return
	}
	result, err := a.run(ctx)
	switch {
	case err != nil:
		g.fail(err, ctx.Err() == nil)
	case result.status == http.StatusOK && (result.isFromNode() || result.stream != nil):
		if err := g.key.kind.deliver(g, result); err != nil {
			g.fail(err, true)
		} else {
			g.finishRest(outcome{wasSent: true})
		}
	case result.status == http.StatusOK, result.rejectsGroup():
		// The lone gets will find the key that is denied.
		if len(g.members) > 0 && (g.key.kind.isWrite || result.Code != "forbidden") {
			g.grouper.noteRejection(g.key.kind)
		}
		g.finishRest(outcome{wasSent: result.status == http.StatusOK})
	default:
		g.finishRest(outcome{reply: result})
	}
}

// begin returns nil if all members have left.
func (g *group) begin(cancel context.CancelFunc) *attempt {
	client, kind := g.grouper.client, g.key.kind
	r := &request{
		method: http.MethodPost, target: kind.target, header: kind.header, isWrite: kind.isWrite, isStream: kind.isWrite,
		pool: client.calls,
	}
	a := client.newAttempt(r, g.route, g.key.token, g.key.isForwarded, g.encode(g.members, g.bytes))
	a.silence, a.deadline, a.onConnection = g.key.silence, g.deadline, g.seal
	g.grouper.mutex.Lock()
	defer g.grouper.mutex.Unlock()
	if g.remaining == 0 {
		return nil
	}
	g.attempt, g.cancel = a, cancel
	return a
}

func (g *group) encode(members []*member, capacity int) []byte {
	body := append(make([]byte, 0, capacity), g.key.kind.opening...)
	for position, m := range members {
		if position > 0 {
			body = append(body, ',')
		}
		body = g.key.kind.appendElement(body, m.call)
	}
	return append(body, "]}"...)
}

// seal takes the members that have left out of the request, at the last moment. Its length is fixed by then, so white
// space takes their place.
func (g *group) seal() {
	g.grouper.mutex.Lock()
	defer g.grouper.mutex.Unlock()
	if g.isSealed {
		return
	}
	g.isSealed = true
	if g.remaining == len(g.members) {
		return
	}
	var remaining []*member
	for _, m := range g.members {
		if !m.hasLeft {
			remaining = append(remaining, m)
		}
	}
	body := g.attempt.body
	length := copy(body, g.encode(remaining, len(body)))
	copy(body[length:], bytes.Repeat([]byte(" "), len(body)-length))
	g.members = remaining
}

// fail also leaves the node, because the callers that would do so may have gone.
func (g *group) fail(cause error, isNodesFault bool) {
	if client := g.grouper.client; isNodesFault && client.isCurrent(g.route) {
		client.movePast(g.route)
	}
	g.finishRest(outcome{err: cause, wasSent: g.attempt.wasSent.Load()})
}

func (g *group) finishRest(result outcome) {
	g.grouper.mutex.Lock()
	defer g.grouper.mutex.Unlock()
	for _, m := range g.members {
		if own := result; !m.isFinished {
			if own.reply != nil {
				copied := *own.reply
				own.reply = &copied
			}
			m.finish(own)
		}
	}
}

func (g *group) finish(position int, result *reply) {
	result.route = g.route
	g.grouper.mutex.Lock()
	defer g.grouper.mutex.Unlock()
	g.members[position].finish(outcome{reply: result})
}

// rejectsGroup reports whether the calls may fare better alone, as with an older node or a strict proxy.
func (r *reply) rejectsGroup() bool {
	switch r.status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusRequestEntityTooLarge:
		return true
	case http.StatusUnauthorized:
		return r.Code != "unauthorized"
	}
	return false
}

func appendGet(body []byte, k *call) []byte {
	body = append(body, `{"op":"get","key":"`...)
	return append(append(body, base64.StdEncoding.EncodeToString([]byte(k.key))...), `"}`...)
}

func deliverGets(g *group, r *reply) error {
	if len(r.Results) != len(g.members) {
		g.grouper.noteRejection(g.key.kind)
		return nil
	}
	for position, result := range r.Results {
		switch {
		case result.Omitted:
			g.grouper.exclude(g.members[position].call.key)
		case result.Value == nil:
			g.finish(position, &reply{
				Success: new(bool), status: http.StatusNotFound, Code: "key_not_found", Error: "key not found",
			})
		default:
			g.finish(position, &reply{item: result, Success: r.Success, status: http.StatusOK})
		}
	}
	return nil
}

// appendWrite quotes as Go does, which is the same as JSON for the printable ASCII of keys and conditions.
func appendWrite(body []byte, k *call) []byte {
	body = append(append(body, `{"method":"`...), k.method...)
	body = append(append(body, `","path":"`...), k.target...)
	body = strconv.AppendQuote(append(body, `","idempotency_key":`...), k.idempotencyKey)
	if tags := k.header["If-Match"]; tags != nil {
		body = strconv.AppendQuote(append(body, `,"if_match":`...), tags[0])
	}
	if tags := k.header["If-None-Match"]; tags != nil {
		body = strconv.AppendQuote(append(body, `,"if_none_match":`...), tags[0])
	}
	if k.encodedBody != nil {
		body = append(append(body, `,"body":`...), k.encodedBody...)
	}
	return append(body, '}')
}

// resultLine is a line of the response to a group of writes.
type resultLine struct {
	Position   int    `json:"position"`
	Status     int    `json:"status"`
	RetryAfter int    `json:"retry_after"`
	Body       *reply `json:"body"`
}

func deliverWrites(g *group, r *reply) error {
	defer r.stream.Close()
	r.stream.deadline = g.deadline
	lines := json.NewDecoder(io.LimitReader(r.stream, int64(maxResponseBytes)))
	var line resultLine
	for count := 0; ; count++ {
		line = resultLine{Position: -1}
		switch err := lines.Decode(&line); {
		case count == len(g.members):
			return nil
		case errors.Is(err, io.EOF):
			return errNoResult
		case err != nil && !isMalformedJSON(err):
			return err
		case err != nil, line.Position < 0, line.Position >= len(g.members), line.Body == nil:
			g.grouper.noteRejection(g.key.kind)
			return nil
		}
		if line.Body.status = line.Status; line.RetryAfter > 0 {
			line.Body.header = http.Header{"Retry-After": {strconv.Itoa(line.RetryAfter)}}
		}
		g.finish(line.Position, line.Body)
	}
}

func isMalformedJSON(err error) bool {
	return errors.As(err, new(*json.SyntaxError)) || errors.As(err, new(*json.UnmarshalTypeError))
}
