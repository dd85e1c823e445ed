package vikdb

import (
	"context"
	"crypto/rand"
	"hash/crc32"
	"net/http"
	"os"
	"strconv"
	"time"
)

// route says where a request goes: to which endpoint and, if that is a proxy, to which node behind it.
type route struct {
	position int
	// Counts the failures that led here. A proxy takes another node for each turn.
	turn uint32
	// The header Vik-Route. It is empty while several endpoints, which are usually the nodes themselves, work.
	label string
}

// Every number of nodes up to seven divides it.
const labelCount uint32 = 420

func newRoute(position int, turn uint32, endpoints int) *route {
	r := &route{position: position % endpoints, turn: turn}
	if turn == 0 && endpoints > 1 {
		return r
	}
	// The host's name spreads machines over the nodes.
	host, _ := os.Hostname()
	wanted := (crc32.ChecksumIEEE([]byte(host))%labelCount + turn%labelCount) % labelCount
	// nginx takes this hash modulo its number of servers, so consecutive turns lead to consecutive nodes.
	for number := 0; ; number++ {
		r.label = strconv.Itoa(number)
		if crc32.ChecksumIEEE([]byte(r.label))>>16&0x7FFF%labelCount == wanted {
			return r
		}
	}
}

// header has the fields of every request on this route.
func (r *route) header() http.Header {
	header := http.Header{"User-Agent": nil, "Accept-Encoding": {"identity"}}
	if r.label != "" {
		header["Vik-Route"] = []string{r.label}
	}
	return header
}

func (c *Client) isCurrent(r *route) bool { return *c.route.Load() == *r }

// advance returns the route after this one. Other calls follow it, unless they have moved on already.
func (c *Client) advance(from *route) *route {
	next := newRoute(from.position+1, from.turn+1, len(c.endpoints))
	if current := c.route.Load(); *current == *from {
		c.route.CompareAndSwap(current, next)
	}
	return next
}

// movePast is advance for a route that has failed.
func (c *Client) movePast(failed *route) *route {
	next := c.advance(failed)
	// Behind a load balancer, idle connections may lead to the same node, but a new one need not.
	c.closeIdleConnections(failed.position)
	return next
}

// backoff makes pauses that double up to a second. They have jitter, so that clients do not all return at once.
type backoff struct{ pause time.Duration }

func (b *backoff) next() time.Duration {
	b.pause = least(2*b.pause+50*time.Millisecond, time.Second)
	return b.pause - jitter(b.pause/4)
}

// jitter returns a random part of limit. math/rand would give every process the same sequence before Go 1.20.
func jitter(limit time.Duration) time.Duration { return limit * time.Duration(random(1)[0]) / 256 }

func random(count int) []byte {
	bytes := make([]byte, count)
	if _, err := rand.Read(bytes); err != nil {
		panic(err)
	}
	return bytes
}

// sleep reports whether the time has passed before the context ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
