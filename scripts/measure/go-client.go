// Sends requests through the Go client of VikDB or of etcd, in a closed loop, and prints the same JSON as wrk does in
// load.py. The keys are those of load.py too. All goroutines share one client. `VikScenarioDriver load` is its twin.
//
//	go-client vikdb|etcd [https://]HOST:PORT get|put|mixed|put-if GOROUTINES KEYS SECONDS
//
// Gets are linearizable, "mixed" is nine gets to a put, and "put-if" compares the key's version. Both clients trust
// VIKDB_TLS_CA_FILE. VikDB's sends VIKDB_TOKEN, and etcd's logs in as ETCDCTL_USER, which is NAME:PASSWORD.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sort"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/pkg/transport"
	"vikdb"
)

const valueBytes int = 256

// How long the requests that are pending at the end may take.
const gracePeriod time.Duration = 10 * time.Second

type store interface {
	get(ctx context.Context, key string) error
	put(ctx context.Context, key string) error
	// putIf returns the key's new version.
	putIf(ctx context.Context, key string, version uint64) (uint64, error)
	// versions returns those of all keys, in their order.
	versions(ctx context.Context) ([]uint64, error)
}

// A request gets the position of its key, and a number that grows by one with each request of its goroutine.
type request func(ctx context.Context, position, turn int) error

func main() {
	if len(os.Args) != 7 {
		log.Fatal("usage: go-client vikdb|etcd [https://]HOST:PORT get|put|mixed|put-if GOROUTINES KEYS SECONDS")
	}
	callers, duration := positive(os.Args[4]), time.Duration(positive(os.Args[6]))*time.Second
	keys := make([]string, positive(os.Args[5]))
	for number := range keys {
		keys[number] = fmt.Sprintf("key%06d", number)
	}
	if callers > len(keys) {
		log.Fatal("each goroutine needs a key of its own")
	}
	value := make([]byte, valueBytes)
	_, err := rand.Read(value)
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), duration+gracePeriod)
	defer cancel()
	db := map[string]func(string, []byte) store{"vikdb": connectToVikDB, "etcd": connectToEtcd}[os.Args[1]](
		os.Args[2], value)
	send := requests(ctx, db, os.Args[3], keys)
	// One request of each goroutine opens the connections, which would otherwise be the whole p99.
	run(ctx, send, callers, len(keys), time.Now())
	start := time.Now()
	latencies := run(ctx, send, callers, len(keys), start.Add(duration))
	elapsed := time.Since(start)
	sort.Slice(latencies, func(one, other int) bool { return latencies[one] < latencies[other] })
	check(json.NewEncoder(os.Stdout).Encode(map[string]int64{
		"requests": int64(len(latencies)), "us": elapsed.Microseconds(), "failed": 0,
		"p50": latencies[len(latencies)/2].Microseconds(), "p99": latencies[len(latencies)*99/100].Microseconds(),
	}))
}

func requests(ctx context.Context, db store, operation string, keys []string) request {
	switch operation {
	case "get":
		return func(ctx context.Context, position, _ int) error { return db.get(ctx, keys[position]) }
	case "put":
		return func(ctx context.Context, position, _ int) error { return db.put(ctx, keys[position]) }
	case "mixed":
		return func(ctx context.Context, position, turn int) error {
			if turn%10 == 0 {
				return db.put(ctx, keys[position])
			}
			return db.get(ctx, keys[position])
		}
	case "put-if":
		versions, err := db.versions(ctx)
		check(err)
		return func(ctx context.Context, position, _ int) (err error) {
			versions[position], err = db.putIf(ctx, keys[position], versions[position])
			return err
		}
	}
	log.Fatalf("unknown operation %q", operation)
	return nil
}

// Returns the latency of every request. A failed request ends the program.
//
// Each goroutine goes through keys of its own, so that no condition fails.
func run(ctx context.Context, send request, callers, keys int, end time.Time) []time.Duration {
	results := make(chan []time.Duration)
	for caller := 0; caller < callers; caller++ {
		go func(caller int) {
			var latencies []time.Duration
			for start := time.Now(); len(latencies) == 0 || start.Before(end); start = time.Now() {
				count := len(latencies)
				check(send(ctx, caller+count%(keys/callers)*callers, caller+count))
				latencies = append(latencies, time.Since(start))
			}
			results <- latencies
		}(caller)
	}
	var all []time.Duration
	for caller := 0; caller < callers; caller++ {
		all = append(all, <-results...)
	}
	return all
}

type vikdbStore struct {
	client *vikdb.Client
	value  []byte
}

func connectToVikDB(address string, value []byte) store {
	client, err := vikdb.New(vikdb.Config{Endpoints: []string{address}})
	check(err)
	return &vikdbStore{client, value}
}

func (s *vikdbStore) get(ctx context.Context, key string) error {
	_, err := s.client.Get(ctx, key)
	return err
}

func (s *vikdbStore) put(ctx context.Context, key string) error {
	_, err := s.client.Put(ctx, key, s.value)
	return err
}

func (s *vikdbStore) putIf(ctx context.Context, key string, version uint64) (uint64, error) {
	return s.client.Put(ctx, key, s.value, vikdb.IfVersion(version))
}

func (s *vikdbStore) versions(ctx context.Context) (versions []uint64, err error) {
	entries, err := s.client.List(ctx, vikdb.Range{Prefix: "key", KeysOnly: true})
	for _, entry := range entries {
		versions = append(versions, entry.Version)
	}
	return versions, err
}

type etcdStore struct {
	client *clientv3.Client
	value  string
}

func connectToEtcd(address string, value []byte) store {
	config := clientv3.Config{Endpoints: []string{address}}
	config.Username, config.Password, _ = strings.Cut(os.Getenv("ETCDCTL_USER"), ":")
	var err error
	if strings.HasPrefix(address, "https://") {
		config.TLS, err = transport.TLSInfo{TrustedCAFile: os.Getenv("VIKDB_TLS_CA_FILE")}.ClientConfig()
		check(err)
	}
	client, err := clientv3.New(config)
	check(err)
	return &etcdStore{client, string(value)}
}

func (s *etcdStore) get(ctx context.Context, key string) error {
	response, err := s.client.Get(ctx, key)
	if err == nil && len(response.Kvs) == 0 {
		return errors.New(key + " is missing")
	}
	return err
}

func (s *etcdStore) put(ctx context.Context, key string) error {
	_, err := s.client.Put(ctx, key, s.value)
	return err
}

func (s *etcdStore) putIf(ctx context.Context, key string, version uint64) (uint64, error) {
	isCurrent := clientv3.Compare(clientv3.ModRevision(key), "=", int64(version))
	response, err := s.client.Txn(ctx).If(isCurrent).Then(clientv3.OpPut(key, s.value)).Commit()
	if err != nil {
		return 0, err
	}
	if !response.Succeeded {
		return 0, errors.New(key + " has another version")
	}
	return uint64(response.Header.Revision), nil
}

func (s *etcdStore) versions(ctx context.Context) (versions []uint64, err error) {
	response, err := s.client.Get(ctx, "key", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, pair := range response.Kvs {
		versions = append(versions, uint64(pair.ModRevision))
	}
	return versions, nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func positive(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil || number < 1 {
		log.Fatalf("expected a positive number, not %q", text)
	}
	return number
}
