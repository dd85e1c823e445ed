package vikdb_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vikdb"
)

// The developer's own settings must not send a test to a real cluster.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "VIKDB_") {
			os.Unsetenv(name)
		}
	}
	endpoints := os.Getenv("VIK_TEST_ENDPOINTS")
	if endpoints == "" {
		log.Fatal("these tests need nodes of their own: run scripts/python-client-test.sh tests/test_go.py")
	}
	os.Setenv("VIKDB_ENDPOINTS", endpoints)
	os.Exit(m.Run())
}

func connect(t *testing.T, endpoints ...string) *vikdb.Client {
	db := must(vikdb.New(vikdb.Config{Endpoints: endpoints, Timeout: time.Minute}))
	t.Cleanup(func() { db.Close() })
	return db
}

func expect(t *testing.T, got, wanted any) {
	t.Helper()
	if target, ok := wanted.(error); ok {
		if err, _ := got.(error); errors.Is(err, target) {
			return
		}
	} else if reflect.DeepEqual(got, wanted) {
		return
	}
	t.Errorf("got %v, wanted %v", got, wanted)
}

func failure[T any](_ T, err error) error { return err }

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the condition never held")
		}
	}
}

func keys(db *vikdb.Client, r vikdb.Range) []string {
	names := []string{}
	for _, entry := range must(db.List(ctx, r)) {
		names = append(names, entry.Key)
	}
	return names
}

// fakeNode gives the responses in turn, and then repeats the last.
func fakeNode(t *testing.T, responses ...http.HandlerFunc) (string, func() []*http.Request) {
	var mutex sync.Mutex
	var requests []*http.Request
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		mutex.Lock()
		requests = append(requests, r)
		respond := responses[0]
		if len(responses) > 1 {
			responses = responses[1:]
		}
		mutex.Unlock()
		respond(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL, func() []*http.Request {
		mutex.Lock()
		defer mutex.Unlock()
		return requests
	}
}

func respond(status int, body string, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if header != nil {
			w.Header().Set(header[0], header[1])
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func hangUp(http.ResponseWriter, *http.Request)     { panic(http.ErrAbortHandler) }
func freeze(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

var written = respond(200, `{"success":true,"version":7}`)

func TestAnyBytesWorkAsKeyAndValue(t *testing.T) {
	db := connect(t)
	// The last is "txn" in Base64 without padding.
	for _, key := range []string{"bytes/../x", "bytes %2F+;&=?#", "bytes\r\n\x00\xff", "\xb7\x19"} {
		version := must(db.Put(ctx, key, []byte(key)))
		entry := vikdb.Entry{Key: key, Value: []byte(key), Version: version}
		expect(t, must(db.Get(ctx, key)), entry)
		expect(t, must(db.List(ctx, vikdb.Range{Prefix: key})), []vikdb.Entry{entry})
		expect(t, must(db.DeletePrefix(ctx, key)), int64(1))
		expect(t, failure(db.Get(ctx, key)), vikdb.ErrKeyNotFound)
	}
}

func TestZeroValuesNeverMeanEverythingOrForEver(t *testing.T) {
	url, requests := fakeNode(t, written)
	db := connect(t, url)
	for _, err := range []error{
		failure(db.Put(ctx, "", nil)),
		failure(db.Put(ctx, "a", nil, vikdb.TTL(0))),
		failure(db.Put(ctx, "a", nil, vikdb.WithLease(0))),
		failure(db.Put(ctx, "a", nil, vikdb.IdempotencyKey(""))),
		failure(db.Put(ctx, "a", nil, vikdb.Option{})),
		failure(db.Put(ctx, "a", nil, vikdb.IfAbsent(), vikdb.IfVersion(3))),
		failure(db.Increment(ctx, "a", 1, vikdb.IfVersion(3))),
		failure(db.DeletePrefix(ctx, "")),
		failure(db.Txn(ctx, vikdb.Txn{Else: []vikdb.Op{vikdb.OpDeleteRange("a", "")}})),
		failure(db.Txn(ctx, vikdb.Txn{Then: []vikdb.Op{vikdb.OpPut("a", nil, vikdb.IfAbsent())}})),
		failure(vikdb.New(vikdb.Config{Endpoints: []string{}})),
		failure(vikdb.New(vikdb.Config{Endpoints: []string{url}, TLS: new(tls.Config)})),
	} {
		expect(t, err, vikdb.ErrInvalid)
	}
	expect(t, len(requests()), 0)
}

func TestOperationsAndConditionsCopyTheirValues(t *testing.T) {
	db, buffer := connect(t), []byte("one")
	must(db.Put(ctx, "copied/0", buffer))
	txn := vikdb.Txn{If: []vikdb.Condition{vikdb.ValueIs("copied/0", vikdb.Equal, buffer)}}
	txn.Then = append(txn.Then, vikdb.OpPut("copied/1", buffer))
	copy(buffer, "six")
	expect(t, must(db.Txn(ctx, txn)).Succeeded, true)
	expect(t, string(must(db.Get(ctx, "copied/1")).Value), "one")
}

func TestErrorsNameTheirKey(t *testing.T) {
	db := connect(t)
	must(db.Put(ctx, "named", []byte("text")))
	for _, err := range []error{
		failure(db.Get(ctx, "named\n")), failure(db.Put(ctx, "named", nil, vikdb.IfAbsent())),
		failure(db.Increment(ctx, "named", 1)), failure(db.TryLock(ctx, "named", vikdb.LockOptions{})),
		failure(must(db.Txn(ctx, vikdb.Txn{Then: []vikdb.Op{vikdb.OpGet("named\n")}})).Results[0].Entry()),
	} {
		expect(t, regexp.MustCompile(`^vikdb: key "named(\\n)?": `).MatchString(err.Error()), true)
	}
}

func TestAWriteUnderALostLockSaysSo(t *testing.T) {
	db := connect(t)
	lock := must(db.Lock(ctx, "lost/lock", vikdb.LockOptions{TTL: time.Hour}))
	derived, cancel := context.WithCancel(lock.Context())
	defer cancel()
	must(db.Delete(ctx, "lost/lock"))
	<-derived.Done()
	err := failure(db.Put(derived, "lost/key", nil))
	expect(t, err, vikdb.ErrLost)
	expect(t, err, context.Canceled)
	expect(t, strings.Contains(err.Error(), `the lock "lost/lock" was lost`), true)

	released := must(db.Lock(ctx, "lost/lock", vikdb.LockOptions{TTL: time.Hour}))
	expect(t, released.Release(), nil)
	expect(t, errors.Is(failure(db.Put(released.Context(), "lost/key", nil)), vikdb.ErrLost), false)
}

func TestAWatchContinuesFromAListAndTellsWhenItHasBegun(t *testing.T) {
	db := connect(t)
	must(db.Put(ctx, "listed/before", nil))
	entries, position, err := db.ListWithPosition(ctx, vikdb.Range{Prefix: "listed/"})
	expect(t, []any{len(entries), err}, []any{1, nil})
	must(db.Put(ctx, "listed/after", nil))
	for wanted, options := range map[string]vikdb.WatchOptions{
		"listed/after": {After: position},
		"listed/begun": {OnStart: func() { must(db.Put(ctx, "listed/begun", nil)) }},
	} {
		expect(t, db.WatchPrefix(ctx, "listed/", options, func(event vikdb.Event) error {
			expect(t, event.Changes[0].Key, wanted)
			return io.EOF
		}), io.EOF)
	}
}

func TestAMirrorShowsAWriteOnceItHasReachedItsVersion(t *testing.T) {
	db := connect(t)
	mirror := must(db.Mirror(ctx, "reached/"))
	for round := 0; round < 20; round++ {
		version := must(db.Put(ctx, "reached/key", nil))
		expect(t, mirror.WaitFor(ctx, version), nil)
		entry, _ := mirror.Get("reached/key")
		expect(t, entry.Version, version)
	}
	expect(t, mirror.WaitFor(ctx, must(db.Put(ctx, "not reached", nil))), nil)
	mirror.Close()
	expect(t, mirror.WaitFor(ctx, 1<<60), vikdb.ErrClosed)
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }

func TestMirrorsAndRegistrationsReportAnErrorForAsLongAsItLasts(t *testing.T) {
	var isDenied atomic.Bool
	denial := errors.New("denied")
	streams := make(chan io.Closer, 100)
	db := must(vikdb.New(vikdb.Config{
		Logger: log.New(io.Discard, "", 0), Timeout: time.Minute,
		TokenFunc: func(context.Context) (string, error) {
			return "app.secret", map[bool]error{true: denial}[isDenied.Load()]
		},
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			return transportFunc(func(request *http.Request) (*http.Response, error) {
				request.Header.Del("Authorization")
				response, err := next.RoundTrip(request)
				if err == nil && request.URL.Path == "/kv/watch" {
					streams <- response.Body
				}
				return response, err
			})
		},
	}))
	defer db.Close()
	mirror, registration := must(db.Mirror(ctx, "lasting/")), must(db.Register(ctx, "lasting/1", nil, time.Hour))
	isDenied.Store(true)
	(<-streams).Close()
	eventually(t, func() bool { return errors.Is(mirror.Err(), denial) && errors.Is(registration.Err(), denial) })
	isDenied.Store(false)
	eventually(t, func() bool { return mirror.Err() == nil && registration.Err() == nil })
}

func TestEachAttemptUsesTheCallersTLSTokenAndTransport(t *testing.T) {
	type traceKey struct{}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "Bearer app.new" {
			written(w, r)
		} else {
			respond(401, `{"success":false,"code":"unauthorized"}`)(w, r)
		}
	}))
	defer server.Close()
	token := "app.old"
	var traces []any
	db := must(vikdb.New(vikdb.Config{
		Endpoints: []string{server.URL}, Timeout: time.Minute,
		TLS:       server.Client().Transport.(*http.Transport).TLSClientConfig,
		TokenFunc: func(context.Context) (string, error) { return token, nil },
		WrapTransport: func(next http.RoundTripper) http.RoundTripper {
			return transportFunc(func(request *http.Request) (*http.Response, error) {
				token, traces = "app.new", append(traces, request.Context().Value(traceKey{}))
				return next.RoundTrip(request)
			})
		},
	}))
	defer db.Close()
	traced, cancel := context.WithCancel(context.WithValue(ctx, traceKey{}, "span"))
	defer cancel()
	expect(t, must(db.Put(traced, "a", nil)), uint64(7))
	expect(t, traces, []any{"span", "span"})
}

func TestAWrapperThatDumpsAWriteDoesNotCountAsSendingIt(t *testing.T) {
	url, requests := fakeNode(t, written)
	cancelled, cancel := context.WithCancel(ctx)
	dump := func(http.RoundTripper) http.RoundTripper {
		return transportFunc(func(request *http.Request) (*http.Response, error) {
			must(httputil.DumpRequestOut(request, true))
			cancel()
			<-request.Context().Done()
			return nil, request.Context().Err()
		})
	}
	db := must(vikdb.New(vikdb.Config{Endpoints: []string{url}, WrapTransport: dump}))
	defer db.Close()
	err := failure(db.Put(cancelled, "a", make([]byte, 1<<20)))
	expect(t, []any{errors.Is(err, vikdb.ErrOutcomeUnknown), len(requests())}, []any{false, 0})
}

func TestTheTimeoutLimitsTokenFunc(t *testing.T) {
	url, _ := fakeNode(t, written)
	hang := func(ctx context.Context) (string, error) { <-ctx.Done(); return "", ctx.Err() }
	db := must(vikdb.New(vikdb.Config{Endpoints: []string{url}, Timeout: time.Second, TokenFunc: hang}))
	defer db.Close()
	expect(t, failure(db.Get(ctx, "a")), vikdb.ErrUnauthorized)
}

func TestTransactionsTellEmptyValuesFromMissingKeys(t *testing.T) {
	result := must(connect(t).Txn(ctx, vikdb.Txn{Then: []vikdb.Op{
		vikdb.OpPut("txn/a", nil), vikdb.OpGet("txn/a"), vikdb.OpGet("txn/b"), vikdb.OpIncrement("txn/c", -2),
		vikdb.OpDeletePrefix("txn/"),
	}}))
	expect(t, must(result.Results[1].Entry()).Version, result.Version)
	expect(t, failure(result.Results[2].Entry()), vikdb.ErrKeyNotFound)
	expect(t, []int64{result.Results[3].Number, result.Results[4].Number}, []int64{-2, 2})
}

func TestAllPagesOfAScanShowOneState(t *testing.T) {
	db := connect(t)
	for page := 0; page < 2; page++ {
		var pairs []vikdb.Pair
		for number := 0; number < 700; number++ {
			pairs = append(pairs, vikdb.Pair{Key: fmt.Sprintf("pages/%d%03d", page, number)})
		}
		must(db.PutMany(ctx, pairs))
	}
	expect(t, keys(db, vikdb.Range{Prefix: "pages/", Reverse: true, Limit: 2}), []string{"pages/1699", "pages/1698"})
	expect(t, len(keys(db, vikdb.Range{Prefix: "pages/", LatestPages: true})), 1400)
	expect(t, must(db.Count(ctx, vikdb.Range{Prefix: "pages/"})), int64(1400))
	expect(t, must(db.Count(ctx, vikdb.Range{Prefix: "pages/", Limit: 9, Reverse: true})), int64(9))
	count := 0
	expect(t, db.Scan(ctx, vikdb.Range{Prefix: "pages/"}, func(vikdb.Entry) error {
		if count++; count == 1 {
			expect(t, must(db.DeletePrefix(ctx, "pages/")), int64(1400))
		}
		return nil
	}), nil)
	expect(t, count, 1400)
}

func TestATouchNeedsTheKeysVersion(t *testing.T) {
	db := connect(t)
	version := must(db.Put(ctx, "touched", nil, vikdb.TTL(time.Hour)))
	expect(t, db.Touch(ctx, "touched", version+1, 3*time.Hour), vikdb.ErrConditionFailed)
	expect(t, db.Touch(ctx, "touched", version, 3*time.Hour), nil)
	expect(t, must(db.Get(ctx, "touched")).ExpiresIn > 2*time.Hour, true)
}

var slotKey = regexp.MustCompile(`^slot\.([0-9a-f]{32})\.(\d+)\.([0-9a-f]{16})$`)

func TestWritesShareASlotUntilAnotherProcessHasUsedIt(t *testing.T) {
	superseded := respond(410, `{"success":false,"code":"idempotency_key_superseded","outcome":"unknown"}`)
	url, requests := fakeNode(t, written, superseded, written)
	db := connect(t, url)
	must(db.Put(ctx, "a", nil))
	expect(t, failure(db.Put(ctx, "a", nil)), vikdb.ErrOutcomeUnknown)
	must(db.Put(ctx, "a", nil))
	var keys [][]string
	for _, request := range requests() {
		keys = append(keys, slotKey.FindStringSubmatch(request.Header.Get("Idempotency-Key")))
	}
	expect(t, []string{keys[0][2], keys[1][2], keys[2][2]}, []string{"1", "2", "1"})
	expect(t, keys[0][1] == keys[1][1] && keys[1][1] != keys[2][1] && keys[0][3] != keys[1][3], true)
}

func TestAllAttemptsAtAWriteHaveOneIdempotencyKey(t *testing.T) {
	full := respond(429, `{"success":false,"code":"too_many_idempotency_keys"}`, "Retry-After", "1")
	url, requests := fakeNode(t, full, hangUp, respond(502, "proxy"), written)
	began := time.Now()
	expect(t, must(connect(t, url).Put(ctx, "a", nil)), uint64(7))
	expect(t, time.Since(began) >= time.Second, true)
	expect(t, len(requests()), 4)
	for _, request := range requests() {
		expect(t, slotKey.MatchString(request.Header.Get("Idempotency-Key")), true)
		expect(t, request.Header.Get("Idempotency-Key"), requests()[0].Header.Get("Idempotency-Key"))
	}
}

// net/http would repeat the delete by itself, because its connection has been used before.
func TestARejectionAfterALostResponseLeavesTheOutcomeUnknown(t *testing.T) {
	url, _ := fakeNode(t, written, hangUp, respond(403, `{"success":false,"code":"forbidden"}`))
	db := connect(t, url)
	must(db.Put(ctx, "a", nil))
	err := failure(db.Delete(ctx, "a"))
	expect(t, err, vikdb.ErrForbidden)
	expect(t, err, vikdb.ErrOutcomeUnknown)
	expect(t, errors.Is(failure(db.Delete(ctx, "a")), vikdb.ErrOutcomeUnknown), false)
}

func TestACancelledWriteTellsItsOutcome(t *testing.T) {
	cancelled, cancel := context.WithCancel(ctx)
	url, _ := fakeNode(t, func(w http.ResponseWriter, r *http.Request) { cancel(); freeze(w, r) })
	db := connect(t, url)
	sent, unsent := failure(db.Put(cancelled, "a", nil)), failure(db.Put(cancelled, "a", nil))
	expect(t, sent, context.Canceled)
	expect(t, sent, vikdb.ErrOutcomeUnknown)
	expect(t, unsent, context.Canceled)
	expect(t, errors.Is(unsent, vikdb.ErrOutcomeUnknown), false)
}

func TestARedirectLeadsOnlyToEndpoints(t *testing.T) {
	stranger, strangersRequests := fakeNode(t, written)
	url, requests := fakeNode(t, respond(307, "", "Location", stranger+"/kv/YQ"), written)
	other, _ := fakeNode(t, hangUp)
	must(connect(t, url, other).Put(ctx, "a", nil))
	expect(t, len(strangersRequests()), 0)
	expect(t, requests()[1].URL.Query().Get("forward"), "true")
}

func TestATokenIsNeverSentInClearBesideACA(t *testing.T) {
	config := vikdb.Config{
		Endpoints: []string{"http://127.0.0.1:1"}, Token: "app.hunter2",
		CAFile: "../../Tests/Fixtures/Certificates/authority.pem",
	}
	expect(t, failure(vikdb.New(config)), vikdb.ErrInvalid)
	config.Endpoints = []string{"127.0.0.1:1"}
	expect(t, fmt.Sprint(must(vikdb.New(config))), "vikdb.Client[https://127.0.0.1:1]")
	misplaced := failure(vikdb.New(vikdb.Config{TokenFile: config.Token}))
	expect(t, strings.Contains(fmt.Sprintf("%+v %#v %v", config, config, misplaced), "hunter2"), false)
}

func TestAWatchResumesAfterTheLastCompleteLine(t *testing.T) {
	created := `{"type":"created","id":5,"cluster":"c1"}` + "\n"
	change := func(id int) string { return fmt.Sprintf(`{"type":"change","id":%d,"changes":[{"op":"delete"}]}`, id) }
	url, requests := fakeNode(t, respond(200, created+change(6)+"\n"+change(7)), respond(200, change(7)+"\n"))
	var versions []uint64
	expect(t, connect(t, url).Watch(ctx, "a", vikdb.WatchOptions{}, func(event vikdb.Event) error {
		if versions = append(versions, event.Position.Version); len(versions) == 2 {
			return io.EOF
		}
		return nil
	}), io.EOF)
	expect(t, versions, []uint64{6, 7})
	query := requests()[1].URL.Query()
	expect(t, query.Get("since")+"@"+query.Get("cluster"), "6@c1")
}

func TestALeaseEndsHereWhenItsRenewalsHang(t *testing.T) {
	url, _ := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lease" {
			respond(200, `{"success":true,"id":3}`)(w, r)
		} else {
			freeze(w, r)
		}
	})
	lease := must(connect(t, url).NewLease(ctx, time.Second))
	time.Sleep(800 * time.Millisecond)
	expect(t, lease.Context().Err(), context.Canceled)
	expect(t, lease.Err(), vikdb.ErrLost)
}

func TestReleaseReportsALossThatNobodyHadNoticed(t *testing.T) {
	granted, gone := respond(200, `{"success":true,"id":3}`), respond(404, `{"success":false,"code":"lease_not_found"}`)
	url, _ := fakeNode(t, granted, gone)
	expect(t, must(connect(t, url).NewLease(ctx, time.Hour)).Release(), vikdb.ErrLost)
	url, _ = fakeNode(t, granted, hangUp, gone)
	expect(t, must(connect(t, url).NewLease(ctx, time.Hour)).Release(), nil)
}

func TestAFailedReleaseCanBeRepeated(t *testing.T) {
	url, requests := fakeNode(t, respond(200, `{"success":true,"id":3}`),
		respond(403, `{"success":false,"code":"forbidden"}`), respond(200, `{"success":true}`))
	lease := must(connect(t, url).NewLease(ctx, time.Hour))
	expect(t, lease.Release(), vikdb.ErrForbidden)
	expect(t, lease.Release(), nil)
	expect(t, lease.Release(), nil)
	expect(t, len(requests()), 3)
}

func TestALeaderThatLearnsOfItsLossFirstCampaignsAgain(t *testing.T) {
	db := connect(t)
	for _, result := range []error{nil, vikdb.ErrConditionFailed} {
		for _, releasesItself := range []bool{false, true} {
			terms := 0
			expect(t, db.Lead(ctx, "deposed", vikdb.LockOptions{}, func(_ context.Context, lock *vikdb.Lock) error {
				if releasesItself {
					defer lock.Release()
				}
				if terms++; terms > 1 {
					return nil
				}
				must(db.Txn(ctx, vikdb.Txn{Then: []vikdb.Op{vikdb.OpDelete("deposed")}}))
				return result
			}), nil)
			expect(t, terms, 2)
		}
	}
}

func TestConcurrentReleasesReportNoLoss(t *testing.T) {
	db, results := connect(t), make(chan error)
	for round := 0; round < 30; round++ {
		lock := must(db.Lock(ctx, "released/twice", vikdb.LockOptions{}))
		go func() { results <- lock.Release() }()
		expect(t, lock.Release(), nil)
		expect(t, <-results, nil)
	}
}

func TestALeaseThatMayHaveExpiredDuringItsReleaseWasNotLostBefore(t *testing.T) {
	const ttl = time.Second
	url, _ := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			time.Sleep(ttl)
			respond(404, `{"success":false,"code":"lease_not_found"}`)(w, r)
		} else {
			respond(200, `{"success":true,"id":3}`)(w, r)
		}
	})
	// A pause of the machine can cost the lease before its release, or make the release time out.
	err := must(connect(t, url).NewLease(ctx, ttl)).Release()
	expect(t, err != nil && strings.Contains(err.Error(), "expired or was revoked"), false)
}

func TestAFrozenPollDoesNotHideABrokenLock(t *testing.T) {
	url, _ := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("wait"):
			freeze(w, r)
		case r.Method == http.MethodGet:
			respond(404, `{"success":false,"code":"key_not_found"}`)(w, r)
		default:
			respond(200, `{"success":true,"id":3,"succeeded":true,"version":7,"results":[{"op":"put"}]}`)(w, r)
		}
	})
	lock := must(connect(t, url).TryLock(ctx, "broken", vikdb.LockOptions{TTL: 10 * time.Second}))
	eventually(t, func() bool { return lock.Err() != nil })
	expect(t, strings.Contains(lock.Err().Error(), "changed or deleted"), true)
}

func TestCloseLeavesNoGoroutinesAndReleasesNothing(t *testing.T) {
	db := connect(t)
	lock := must(db.Lock(ctx, "closed/lock", vikdb.LockOptions{TTL: time.Hour}))
	must(db.Register(ctx, "closed/service", nil, time.Hour))
	mirror := must(db.Mirror(ctx, "closed/"))
	waiter := make(chan error)
	go func() { waiter <- failure(db.Lock(ctx, "closed/lock", vikdb.LockOptions{TTL: time.Hour})) }()
	eventually(t, func() bool { return len(keys(db, vikdb.Range{Prefix: ".vikdb/waiters/11:closed/"})) == 1 })
	db.Close()
	<-lock.Context().Done()
	<-mirror.Done()
	expect(t, <-waiter, vikdb.ErrClosed)
	expect(t, failure(db.Get(ctx, "a")), vikdb.ErrClosed)
	eventually(t, func() bool {
		stacks := make([]byte, 1<<20)
		return !regexp.MustCompile(`vikdb\.\(|persistConn`).Match(stacks[:runtime.Stack(stacks, true)])
	})
	expect(t, failure(connect(t).TryLock(ctx, "closed/lock", vikdb.LockOptions{})), vikdb.ErrLockHeld)
}

func TestARegistrationLeavesAPermanentKeyAlone(t *testing.T) {
	db := connect(t)
	version := must(db.Put(ctx, "permanent", nil))
	expect(t, failure(db.Register(ctx, "permanent", nil, time.Hour)), vikdb.ErrConditionFailed)
	expect(t, must(db.Get(ctx, "permanent")).Version, version)
}

func TestTheQueueIsAsAllClientsAgree(t *testing.T) {
	var cases struct {
		Ticket string
		Names  []struct{ Lock, Prefix string }
		Queues []struct {
			Lock          string
			Before, After []string
		}
	}
	expect(t, json.Unmarshal(must(os.ReadFile("../../Tests/Fixtures/lock-queue.json")), &cases), nil)
	expect(t, len(cases.Names) > 0 && len(cases.Queues) > 0, true)
	db, options := connect(t), vikdb.LockOptions{TTL: time.Hour}
	tickets := func() []string { return keys(db, vikdb.Range{Prefix: ".vikdb/waiters/"}) }
	for _, name := range cases.Names {
		must(db.DeletePrefix(ctx, ".vikdb/waiters/"))
		first, second := must(db.Lock(ctx, name.Lock, options)), make(chan *vikdb.Lock)
		go func(name string) { second <- must(db.Lock(ctx, name, options)) }(name.Lock)
		eventually(t, func() bool { return len(tickets()) == 1 })
		expect(t, regexp.MustCompile("^"+regexp.QuoteMeta(name.Prefix)+cases.Ticket+"$").MatchString(tickets()[0]), true)
		expect(t, first.Release(), nil)
		successor := <-second
		expect(t, tickets(), []string{})
		expect(t, successor.Fence() > first.Fence(), true)
		expect(t, successor.Release(), nil)
	}
	for _, queue := range cases.Queues {
		must(db.DeletePrefix(ctx, ".vikdb/waiters/"))
		for _, ticket := range queue.Before {
			must(db.Put(ctx, ticket, nil))
		}
		lock := must(db.Lock(ctx, queue.Lock, options))
		sort.Strings(queue.After)
		expect(t, tickets(), queue.After)
		expect(t, lock.Release(), nil)
	}
}
