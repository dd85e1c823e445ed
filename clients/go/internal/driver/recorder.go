package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net/http/httptrace"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"vikdb"
)

// Short enough that a call leaves a frozen node soon, and that some calls end without a result.
const recordedTimeout time.Duration = 2 * time.Second

// operation is one call. test_go.py describes its fields.
type operation struct {
	Kind      string `json:"kind"`
	Key       string `json:"key"`
	Value     string `json:"value"`
	Expected  uint64 `json:"expected"`
	Outcome   string `json:"outcome"`
	Version   uint64 `json:"version"`
	Began     int64  `json:"began"`
	Ended     int64  `json:"ended"`
	WentAlone bool   `json:"went_alone"`
}

// recorder makes random calls on a few keys, and keeps their history for a check of linearizability.
type recorder struct {
	start     time.Time
	keys      []string
	histories [][]operation
	// The writes that were acknowledged.
	writes  atomic.Int64
	isOver  atomic.Bool
	callers sync.WaitGroup
}

// The callers share one client for each endpoint, which begins there. So a former leader still gets calls after the
// new one has taken writes.
func startRecording(prefix string, seed int64, callers, keys int) (*recorder, error) {
	r := &recorder{start: time.Now(), histories: make([][]operation, callers)}
	for number := 0; number < keys; number++ {
		r.keys = append(r.keys, prefix+strconv.Itoa(number))
	}
	endpoints := strings.Split(os.Getenv("VIKDB_ENDPOINTS"), ",")
	var clients []*vikdb.Client
	for first := range endpoints {
		rotated := append(append([]string{}, endpoints[first:]...), endpoints[:first]...)
		client, err := vikdb.New(vikdb.Config{Endpoints: rotated, Timeout: recordedTimeout})
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	r.callers.Add(callers)
	seeds := rand.New(rand.NewSource(seed))
	for caller := 0; caller < callers; caller++ {
		go r.run(clients[caller%len(clients)], caller, rand.New(rand.NewSource(seeds.Int63())))
	}
	return r, nil
}

func (r *recorder) run(db *vikdb.Client, caller int, random *rand.Rand) {
	defer r.callers.Done()
	var last operation
	for count := 0; !r.isOver.Load(); count++ {
		next := operation{Kind: []string{"get", "get", "get", "put", "put_if", "put_if"}[random.Intn(6)]}
		next.Key = r.keys[random.Intn(len(r.keys))]
		if next.Kind == "put_if" && count > 0 {
			// Only a version that was just seen has a chance.
			next.Key, next.Expected = last.Key, last.Version
		}
		if next.Kind != "get" {
			next.Value = fmt.Sprintf("%d/%d", caller, count)
		}
		// Some callers give up, while they wait for a group or after it has left.
		patience := time.Hour
		if random.Intn(20) == 0 {
			patience = time.Duration(random.Intn(10_000)) * time.Microsecond
		}
		last = r.perform(db, next, patience)
		r.histories[caller] = append(r.histories[caller], last)
	}
}

func (r *recorder) perform(db *vikdb.Client, op operation, patience time.Duration) operation {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	// A group does not have the context of any of its calls.
	var wentAlone atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GetConn: func(string) { wentAlone.Store(true) }})
	var err error
	op.Began = time.Since(r.start).Nanoseconds()
	switch op.Kind {
	case "get":
		var entry vikdb.Entry
		entry, err = db.Get(ctx, op.Key)
		op.Value, op.Version = string(entry.Value), entry.Version
	case "put":
		op.Version, err = db.Put(ctx, op.Key, []byte(op.Value))
	case "put_if":
		op.Version, err = db.Put(ctx, op.Key, []byte(op.Value), vikdb.IfVersion(op.Expected))
	}
	op.Ended, op.WentAlone = time.Since(r.start).Nanoseconds(), wentAlone.Load()
	var failure *vikdb.Error
	switch {
	case err == nil || op.Kind == "get" && errors.Is(err, vikdb.ErrKeyNotFound):
		op.Outcome = "ok"
	case errors.Is(err, vikdb.ErrOutcomeUnknown):
		op.Outcome = "unknown"
	case errors.Is(err, vikdb.ErrConditionFailed) && errors.As(err, &failure):
		op.Outcome, op.Version = "conflict", failure.Version
	default:
		op.Outcome = "not_applied"
	}
	if op.Outcome == "ok" && op.Kind != "get" {
		r.writes.Add(1)
	}
	return op
}

func (r *recorder) save(path string) error {
	r.isOver.Store(true)
	r.callers.Wait()
	var all []operation
	for _, history := range r.histories {
		all = append(all, history...)
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
