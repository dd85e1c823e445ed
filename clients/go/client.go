// Package vikdb is a client for VikDB, the replicated key-value store.
//
// Every call follows the leader, and is retried at other nodes until its context ends or Config.Timeout has passed. A
// retried write is applied only once. Keys are strings that may hold any bytes. docs/client-rules.md has the rules
// that all clients share.
package vikdb

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Client is a connection to one cluster. Create one, and share it among all goroutines.
type Client struct {
	endpoints []string
	timeout   time.Duration
	token     *token
	logger    *log.Logger
	transport http.RoundTripper

	// Renewals and releases have connections of their own, so that other calls cannot cost a lock.
	calls, upkeep, polls, queues, streams *pool

	// It is nil with WrapTransport, whose result must see each call with its own context.
	grouper *grouper
	slots   slotStack
	route   atomic.Pointer[route]
	silence silenceTracker
	// Each holds a value for each exchange or dial that has outlived its caller, or for a release that is retried.
	abandoned, lateRelease chan struct{}
	// Until then, followers are asked to forward writes, because their redirects were of no use.
	forwardUntil atomic.Pointer[time.Time]
	// Until a node has responded, the endpoints may simply be wrong.
	hasContact atomic.Bool

	lifetime   context.Context
	end        context.CancelFunc
	closing    sync.Mutex
	background sync.WaitGroup
}

// New checks the configuration and reads its files. The client connects on first use.
func New(config Config) (*Client, error) {
	config, err := config.complete()
	if err != nil {
		return nil, err
	}
	c := &Client{endpoints: config.Endpoints, timeout: config.Timeout, logger: config.Logger}
	if c.token, err = newToken(config, c.warning("trying the previous token")); err != nil {
		return nil, err
	}
	badFiles := c.warning("the TLS files have changed, but their previous contents stay in use")
	source, err := newTLSSource(config, badFiles)
	if err != nil {
		return nil, err
	}
	c.transport = poolTransport{}
	if config.WrapTransport != nil {
		c.transport = config.WrapTransport(c.transport)
	} else {
		c.grouper = newGrouper(c)
	}
	dialer := &dialer{tls: source, endpoints: len(c.endpoints)}
	descriptors := descriptorLimit()
	c.abandoned = make(chan struct{}, least(maxAbandoned, descriptors/8))
	c.lateRelease = make(chan struct{}, 1)
	c.silence.round = len(c.endpoints)
	if c.silence.round < minRound {
		c.silence.round = minRound
	}
	c.calls = newPool(c.endpoints, dialer, least(64, descriptors/4))
	c.upkeep = newPool(c.endpoints, dialer, least(32, descriptors/8))
	c.polls = newPool(c.endpoints, dialer, least(256, descriptors/8))
	c.queues = newPool(c.endpoints, dialer, least(256, descriptors/8))
	c.streams = newPool(c.endpoints, dialer, 0)
	c.route.Store(newRoute(0, 0, len(c.endpoints)))
	c.forwardUntil.Store(new(time.Time))
	c.lifetime, c.end = context.WithCancel(context.Background())
	return c, nil
}

// Close ends all watches and mirrors, cancels the contexts of all locks and leases, and closes idle connections.
// A call that is under way finishes its current attempt, and releases that have failed are no longer retried.
//
// It releases nothing, because work under a lock may still be going on. What you have not released expires.
func (c *Client) Close() error {
	c.closing.Lock()
	c.end()
	c.closing.Unlock()
	c.background.Wait()
	for position := range c.endpoints {
		c.closeIdleConnections(position)
	}
	return nil
}

// String leaves out the token.
func (c *Client) String() string { return fmt.Sprintf("vikdb.Client%v", c.endpoints) }

// GoString leaves out the token.
func (c *Client) GoString() string { return c.String() }

func (c *Client) closeIdleConnections(position int) {
	for _, pool := range []*pool{c.calls, c.upkeep, c.polls, c.queues, c.streams} {
		pool.transports[position].CloseIdleConnections()
	}
}

// spawn runs work in a goroutine for which Close waits. The work must end with the client's lifetime.
func (c *Client) spawn(work func()) {
	c.closing.Lock()
	defer c.closing.Unlock()
	if c.lifetime.Err() != nil {
		go work()
		return
	}
	c.background.Add(1)
	go func() {
		defer c.background.Done()
		work()
	}()
}

// join returns a context that ends with either of the two. The second must end with the client's lifetime.
func (c *Client) join(first, second context.Context) (context.Context, context.CancelFunc) {
	joined, cancel := context.WithCancel(first)
	c.spawn(func() {
		select {
		case <-second.Done():
			cancel()
		case <-joined.Done():
		}
	})
	return joined, cancel
}

// pool has the connections for one kind of request. Each endpoint has its own, so that they can be dropped together.
type pool struct {
	transports []*http.Transport
	// Holds a value for each attempt under way. It is nil if there is no limit.
	places chan struct{}
}

func newPool(endpoints []string, dialer *dialer, size int) *pool {
	p := &pool{}
	connections := 0
	if size > 0 {
		p.places, connections = make(chan struct{}, size), size+maxAbandoned
	}
	for range endpoints {
		// A Transport follows no redirects and, with these settings, uses no proxy.
		p.transports = append(p.transports, &http.Transport{
			DialContext: outlivingAttempts(dialer.dial), DialTLSContext: outlivingAttempts(dialer.dialTLS),
			MaxConnsPerHost: connections, MaxIdleConnsPerHost: size, IdleConnTimeout: 30 * time.Second,
			DisableCompression: true,
		})
	}
	return p
}

func (p *pool) leave() { leavePlace(p.places) }

func leavePlace(places chan struct{}) {
	if places != nil {
		<-places
	}
}

// warning logs a condition that lasts, once until it is reset.
type warning struct {
	logger *log.Logger
	text   string
	cause  atomic.Pointer[error]
}

func (c *Client) warning(format string, arguments ...any) *warning {
	return &warning{logger: c.logger, text: fmt.Sprintf(format, arguments...)}
}

func (w *warning) log(cause error) {
	if w.cause.Swap(&cause) == nil {
		w.logger.Printf("warning: %s: %v", w.text, cause)
	}
}

func (w *warning) reset() { w.cause.Store(nil) }

// err returns the latest cause, unless the condition has passed.
func (w *warning) err() error {
	if cause := w.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// outlastOutages repeats work that needs a lease. Once a node has responded, only the context limits that.
func (c *Client) outlastOutages(ctx context.Context, warning *warning, work func() error) error {
	for pauses := (backoff{}); ; sleep(ctx, pauses.next()) {
		err := work()
		hasLostLease := errors.Is(err, ErrLost) || errors.Is(err, ErrLeaseNotFound)
		if err == nil || ctx.Err() != nil || !hasLostLease && !(isTemporary(err) && c.hasContact.Load()) {
			return err
		}
		warning.log(err)
	}
}

func least[T ~int | ~int64](one, other T) T {
	if one < other {
		return one
	}
	return other
}
