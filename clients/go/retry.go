package vikdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	maxSilence time.Duration = 3 * time.Second
	// However short the timeout, a node is not given up for another sooner than this.
	minSilence     time.Duration = 500 * time.Millisecond
	forwardingTime time.Duration = time.Minute
	// How often to connect again at once, to reach another node behind a load balancer. If that picks at random, it
	// misses one of three nodes twice in a million searches.
	maxRedials int = 32
	// The cluster remembers an idempotency key for ten minutes at least, which leaves the last attempt one to arrive.
	maxRetryTime time.Duration = 9 * time.Minute
)

var errAbandoned error = errors.New("the caller has stopped waiting")

// call is the attempts at one request. Endpoints are tried in turn, with a pause after each round.
type call struct {
	client *Client
	request
	encodedBody []byte
	deadline    time.Time
	// It is nil until the first attempt has its turn, because those ahead may find a failed node.
	route *route
	// That of the idempotency key, unless the caller chose the key.
	slot    *slot
	backoff backoff
	pause   time.Duration
	// The positions that have redirected or failed, and those that no longer have the wanted state.
	tried, gone       positions
	failures, redials int
	isForwarded       bool
	// Whether its attempts may still join groups, and whether the current one does.
	mayJoin, isJoining bool
	// Where the current attempt has its place.
	places       chan struct{}
	tokenChanges int
	mayBeApplied bool
	// When the first attempt began that may have been applied.
	openSince time.Time
	// What to report if the time runs out. A node's own explanation beats the news that another node is down.
	reason    string
	rejection *Error
}

// positions is a set of endpoints. Most calls never need one.
type positions map[int]bool

func (p *positions) add(position int) {
	if *p == nil {
		*p = positions{}
	}
	(*p)[position] = true
}

// send returns a successful response, or an *Error.
func (c *Client) send(ctx context.Context, r request) (*reply, error) {
	result, err := c.retry(ctx, r)
	if err == nil {
		if result.Replayed && r.onReplay != nil {
			r.onReplay()
		}
		return result, nil
	}
	if failure := (*Error)(nil); errors.As(err, &failure) {
		failure.Key = r.key
	}
	return nil, err
}

func (c *Client) retry(ctx context.Context, r request) (*reply, error) {
	if r.timeout == 0 {
		r.timeout = c.timeout
	}
	if r.silence == 0 {
		r.silence = r.timeout / 4
	}
	if r.silence = least(r.silence, maxSilence); r.silence < minSilence {
		r.silence = minSilence
	}
	if r.pool == nil {
		r.pool = c.calls
	}
	k := &call{
		client: c, request: r, deadline: time.Now().Add(r.timeout + r.pollTime),
		reason: "timed out before the request was sent",
	}
	if r.body != nil {
		var err error
		if k.encodedBody, err = json.Marshal(r.body); err != nil {
			return nil, invalid("%v", err)
		}
	}
	if len(k.encodedBody) > maxRequestBytes {
		return nil, newError("too_large", "the request is larger than %d MiB", maxRequestBytes>>20)
	}
	k.mayJoin = r.groupKind != nil && c.grouper != nil &&
		len(r.target)+len(r.idempotencyKey)+len(k.encodedBody) <= maxMemberBytes
	defer func() {
		if k.slot != nil {
			c.slots.giveBack(k.slot)
		}
	}()
	for k.awaitTurn(ctx) {
		if reply, err := k.try(ctx); reply != nil || err != nil {
			return reply, err
		}
	}
	return nil, k.finalError(ctx)
}

// awaitTurn takes a place for the next attempt, unless the call is over.
func (k *call) awaitTurn(ctx context.Context) bool {
	if k.pause > 0 {
		sleep(ctx, least(k.pause, time.Until(k.deadline)))
		k.pause = 0
	}
	if ctx.Err() != nil || k.client.lifetime.Err() != nil || !time.Now().Before(k.deadline) || k.mayBeForgotten() {
		return false
	}
	k.places = k.pool.places
	if k.isJoining = k.mayJoin && k.client.grouper.accepts(&k.request); k.isJoining {
		k.places = k.client.grouper.places
	}
	if k.places == nil {
		return true
	}
	select {
	case k.places <- struct{}{}:
		return true
	default:
	}
	ctx, cancel := context.WithDeadline(ctx, k.deadline)
	defer cancel()
	select {
	case k.places <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-k.client.lifetime.Done():
	}
	return false
}

// mayBeForgotten reports whether a retry could apply the write again. It asks both clocks, because the monotonic one
// stops during a suspend.
func (k *call) mayBeForgotten() bool {
	return k.mayBeApplied && k.writesKeys() &&
		(time.Since(k.openSince) >= maxRetryTime || time.Since(k.openSince.Round(0)) >= maxRetryTime)
}

// try makes one attempt. It returns neither a reply nor an error if another should follow.
func (k *call) try(ctx context.Context) (*reply, error) {
	if k.route == nil {
		k.route = k.client.route.Load()
	}
	if k.idempotencyKey == "" && k.writesKeys() {
		k.slot = k.client.slots.take()
		k.idempotencyKey = k.slot.nextKey()
	}
	token, err := k.client.token.current(ctx, k.deadline)
	if err != nil {
		leavePlace(k.places)
		message := "TokenFunc has failed: " + err.Error()
		return nil, &Error{Code: "unauthorized", Message: message, MayBeApplied: k.mayBeApplied, cause: err}
	}
	reply, err := k.exchange(ctx, token)
	leavePlace(k.places)
	if reply == nil {
		return nil, err
	}
	k.client.silence.noteResponse()
	if reply.isFromNode() {
		k.client.hasContact.Store(true)
	}
	reply.token = token
	if reply.followsAuthentication() {
		k.client.token.noteAccepted(token)
	}
	if reply.Code == "forbidden" && k.groupKind == groupedGets && k.client.grouper != nil {
		k.client.grouper.exclude(k.key)
	}
	isDenied := reply.status == http.StatusUnauthorized || reply.status == http.StatusForbidden
	switch {
	case reply.status == http.StatusOK && (reply.isFromNode() || reply.stream != nil),
		reply.status == http.StatusNotModified && k.pollTime > 0:
		return reply, nil
	case isDenied && k.tokenChanges < maxTokenChanges && k.client.token.replace(ctx, k.deadline, token, reply.status):
		k.tokenChanges++
		return nil, nil
	case reply.status == http.StatusTemporaryRedirect, reply.Code == "leader_unreachable" && k.couldForward():
		k.redirect(reply.header.Get("Location"))
		return nil, nil
	}
	return nil, k.reject(ctx, reply)
}

// exchange returns neither a reply nor an error if another attempt should follow.
func (k *call) exchange(ctx context.Context, token string) (*reply, error) {
	began := time.Now()
	if !k.mayBeApplied {
		k.openSince = began
	}
	// A single endpoint may be a load balancer.
	k.isForwarded = k.writesKeys() && (len(k.client.endpoints) == 1 || began.Before(*k.client.forwardUntil.Load()))
	var result outcome
	if k.isJoining {
		result = k.join(ctx, token, began)
	}
	if lane := result.lane; lane != nil || !k.isJoining {
		result = k.sendAlone(ctx, token, began)
		if lane != nil {
			k.client.grouper.release(lane)
		}
	}
	k.mayBeApplied = k.mayBeApplied || result.wasSent && k.isWrite
	switch {
	case result.err == errAbandoned:
		return nil, k.finalError(ctx)
	case result.err != nil:
		k.fail(result.err)
	case result.reply == nil:
		k.mayJoin = false
	}
	return result.reply, nil
}

// join waits for a lane, or for the response to a group.
func (k *call) join(ctx context.Context, token string, began time.Time) outcome {
	key := queueKey{k.groupKind, *k.route, token, k.isForwarded, k.silence}
	lane, m := k.client.grouper.enter(key, k, began)
	if lane != nil {
		return outcome{lane: lane}
	}
	defer m.group.asleep.Done()
	var timeout <-chan time.Time
	if m.needsTimer {
		timer := time.NewTimer(k.deadline.Sub(began))
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-m.done:
		return m.outcome
	case <-ctx.Done():
	case <-timeout:
	}
	a, wasSent, hasLeft := m.leave()
	if !hasLeft {
		return m.outcome
	}
	// A wait in the queue says nothing about the node.
	if a != nil {
		k.abandon(ctx, a, began)
	}
	return outcome{err: errAbandoned, wasSent: wasSent}
}

func (k *call) sendAlone(ctx context.Context, token string, began time.Time) (result outcome) {
	// The caller may have given up while it waited for its lane.
	if k.isJoining && ctx.Err() != nil {
		return outcome{err: errAbandoned}
	}
	a := k.client.newAttempt(&k.request, k.route, token, k.isForwarded, k.encodedBody)
	a.silence, a.deadline = k.silence+k.pollTime, k.deadline
	isAbandoned := false
	abandon := func() {
		isAbandoned = true
		k.abandon(ctx, a, began)
	}
	isBrief := k.failures == 0 && k.deadline.Sub(began) < k.silence
	switch {
	case k.isStream || k.pollTime > 0 || ctx.Done() == nil && !isBrief:
		if result.reply, result.err = a.run(ctx); result.err != nil && ctx.Err() != nil {
			abandon()
		}
	case isBrief:
		// A timeout that is too short to judge the node is treated like a caller's deadline.
		waiting, cancel := context.WithDeadline(ctx, k.deadline)
		defer cancel()
		a.deadline = time.Time{}
		result.reply, result.err = k.client.runDetached(waiting, a, abandon)
	default:
		result.reply, result.err = k.client.runDetached(ctx, a, abandon)
	}
	result.wasSent = result.err != nil && a.wasSent.Load()
	if isAbandoned {
		result.err = errAbandoned
	}
	return result
}

// abandon handles a caller that has stopped waiting for this exchange.
func (k *call) abandon(ctx context.Context, a *attempt, began time.Time) {
	limit := suspiciousSilence
	if ctx.Err() == nil {
		// The call's own timeout has passed.
		limit = 0
		if k.failures == 0 {
			k.reason = fmt.Sprintf("%s: %v", k.endpoint(), errSilent)
		}
	}
	k.client.giveUp(a, began.Add(k.pollTime), limit)
}

// fail handles an attempt without a complete response.
func (k *call) fail(cause error) {
	// An attempt that the deadline cut short says less than the one before it.
	if k.failures == 0 || time.Now().Before(k.deadline) {
		k.reason = fmt.Sprintf("%s: %v", k.endpoint(), cause)
	}
	// The request itself may be slow, wherever it goes.
	if errors.Is(cause, errSilent) {
		k.silence *= 2
	}
	k.moveOn()
}

// reject handles an error response. It returns nil if another attempt may do better.
func (k *call) reject(ctx context.Context, reply *reply) error {
	err := reply.toError(k.endpoint())
	isOpen := k.isWrite && reply.leavesOutcomeOpen()
	k.mayBeApplied = k.mayBeApplied || isOpen
	switch {
	case reply.Code == "gone" && k.readsPast:
		k.rejection = err
		return k.searchForState(ctx)
	case reply.invitesRetry():
		if k.rejection == nil || k.rejection.Code != "gone" {
			k.rejection = err
		}
		if reply.status == http.StatusTooManyRequests {
			k.yield(reply.header.Get("Retry-After"))
		} else {
			k.moveOn()
		}
		return nil
	case reply.Code == "idempotency_key_superseded":
		k.slot = nil
	case reply.status >= 500:
		k.client.movePast(k.route)
	}
	err.followsOpenAttempt = k.mayBeApplied
	err.MayBeApplied = isOpen || k.mayBeApplied && !reply.isVerdict()
	return err
}

// yield handles an overload. It keeps the connections, because new ones would only add to that.
func (k *call) yield(retryAfter string) {
	// Every other node would send a write back to this one.
	if endpoints := len(k.client.endpoints); !k.isWrite {
		k.route = newRoute(k.route.position+1, k.route.turn, endpoints)
		if k.failures++; k.failures%endpoints != 0 {
			return
		}
	}
	seconds, _ := strconv.ParseUint(retryAfter, 10, 16)
	k.pause = least(time.Duration(seconds)*time.Second, k.silence) + k.backoff.next()
}

// searchForState continues after a node has discarded the wanted state, which another node may still have.
func (k *call) searchForState(ctx context.Context) error {
	endpoints := len(k.client.endpoints)
	if endpoints == 1 && (k.redials > 0 || k.client.hasSeveralNodes(ctx)) && k.redial() {
		return nil
	}
	k.gone.add(k.route.position)
	k.moveOn()
	// A watch that gives up loses its place, so it waits for the nodes that are down. Other reads do not.
	if len(k.gone) == endpoints || len(k.tried) == endpoints && !k.isStream {
		return k.rejection
	}
	return nil
}

func (c *Client) hasSeveralNodes(ctx context.Context) bool {
	status, err := c.send(ctx, request{method: http.MethodGet, target: "/cluster/status"})
	return err != nil || len(status.Members) > 1
}

// redirect goes only to endpoints, so neither the token nor data goes anywhere that the caller did not name.
func (k *call) redirect(location string) {
	k.tried.add(k.route.position)
	position := -1
	if parts, err := url.Parse(location); err == nil {
		position = indexOf(k.client.endpoints, parseEndpoint(parts.Scheme+"://"+parts.Host, ""))
	}
	switch {
	case position >= 0 && !k.tried[position]:
		k.client.calls.transports[k.route.position].CloseIdleConnections()
		k.route = newRoute(position, k.route.turn, len(k.client.endpoints))
		k.client.route.Store(k.route)
	case k.couldForward():
		until := time.Now().Add(forwardingTime)
		k.client.forwardUntil.Store(&until)
	default:
		k.reason = k.endpoint() + " redirects to a node that has failed or is not an endpoint"
		if k.isWrite || position >= 0 || !k.redial() {
			k.moveOn()
		}
	}
}

// redial reports whether to try again at once, for a request that only another node behind the endpoint can serve.
func (k *call) redial() bool {
	if k.redials++; k.redials > maxRedials {
		return false
	}
	k.route = k.client.movePast(k.route)
	return true
}

func (k *call) moveOn() {
	k.tried.add(k.route.position)
	k.route = k.client.movePast(k.route)
	if k.failures++; k.failures%len(k.client.endpoints) == 0 {
		k.pause = k.backoff.next()
	}
}

func (k *call) endpoint() string   { return k.client.endpoints[k.route.position] }
func (k *call) couldForward() bool { return k.writesKeys() && !k.isForwarded }

func (k *call) finalError(ctx context.Context) error {
	err := k.rejection
	if err == nil {
		err = newError("unavailable", "%s", k.reason)
	}
	if k.client.lifetime.Err() != nil {
		err = newError("closed", "the client is closed")
	} else if ctx.Err() != nil {
		// Only the context's error may match, or the caller could take an earlier response for the result.
		detail := ""
		if k.failures > 0 || k.rejection != nil {
			detail = ", after " + err.Message
		}
		err = &Error{Code: "canceled", Message: ctx.Err().Error() + detail, cause: ctx.Err()}
		if err.loss = lossOf(ctx); err.loss != nil {
			err.Message = err.loss.Message + ", so the call was cancelled"
		}
	}
	err.MayBeApplied = k.mayBeApplied
	return err
}

// followsAuthentication reports whether a node sends this status only for a valid token.
func (r *reply) followsAuthentication() bool {
	switch r.status {
	case http.StatusOK, http.StatusNotModified, http.StatusForbidden, http.StatusNotFound, http.StatusConflict,
		http.StatusPreconditionFailed:
		return true
	}
	return false
}

func (r *reply) invitesRetry() bool {
	return r.status == http.StatusTooManyRequests || r.status >= 502 && r.status <= 504 ||
		r.header.Get("Retry-After") != ""
}

// leavesOutcomeOpen reports whether a write may have been applied. A proxy can give up before the node does.
func (r *reply) leavesOutcomeOpen() bool {
	if r.isFromNode() {
		return r.Outcome == "unknown"
	}
	return r.status < 300 || r.status >= 500
}

// isVerdict reports whether the error comes from the log, so that it also holds for earlier attempts at the write.
// Any other does not: a proxy, or a node with lower limits, can reject what another node has applied.
func (r *reply) isVerdict() bool {
	verdicts := []string{"precondition_failed", "lease_not_found", "key_not_found", "conflict"}
	return r.Replayed || indexOf(verdicts, r.Code) >= 0
}

func (r *reply) toError(endpoint string) *Error {
	err := &Error{Code: r.Code, Message: r.Error, Version: r.Version, Lease: r.Lease, Replayed: r.Replayed}
	if err.Message == "" {
		err.Message = fmt.Sprintf("%s sent a response with status %d that is not VikDB's", endpoint, r.status)
	}
	switch {
	case r.invitesRetry() && r.Code != "disk_full":
		err.Code = "unavailable"
	case r.Code == "":
		err.Code = "unexpected_response"
	}
	return err
}

// withParameter sets a parameter of a target's query. A next_path may already have it, with another value.
func withParameter(target, name, value string) string {
	path, query, _ := strings.Cut(target, "?")
	parameters := []string{name + "=" + value}
	for _, other := range strings.Split(query, "&") {
		if other != "" && !strings.HasPrefix(other, name+"=") {
			parameters = append(parameters, other)
		}
	}
	return path + "?" + strings.Join(parameters, "&")
}
