package vikdb

import (
	"net/http"
	"strings"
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
	// For errors, if the request is about one key.
	key string
	// Unless the caller has chosen one, the client does for each write of keys.
	idempotencyKey string
	onReplay       func()
	// Whether another node may still have what one has discarded.
	readsPast bool
	// Whether the body of a successful response has no end.
	isStream bool
	// How long the node is asked to hold the request.
	pollTime time.Duration
	// It is nil if the request always goes alone.
	groupKind *groupKind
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
	Count     int64      `json:"count"`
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
	token  string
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
