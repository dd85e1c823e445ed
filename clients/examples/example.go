// A small VikDB client for Go 1.19 or later. Copy it into your program, without main and its
// imports "bufio" and "os".
//
//	go run example.go        each press of Enter adds 1 to demo/counter
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	attemptTime = 3 * time.Second  // for one attempt, because a frozen node never responds
	retryTime   = 30 * time.Second // for all attempts at a request
	pollTime    = 10 * time.Second // how long a node waits for a folder to change
)

// Go would follow a proxy's redirect of a PUT with a GET, and the write would seem to succeed.
var httpClient = &http.Client{
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Headers are the conditions of a request, such as {"If-Match": etag}.
type Headers map[string]string

// Entry is a key's value. Its ETag is empty if the key is missing.
type Entry struct{ Value, ETag string }

// VikDB is a client of one cluster. Several goroutines may share it.
type VikDB struct {
	Endpoints []string
	Token     string
	route     atomic.Uint64 // grows with each failure, and chooses the endpoint
}

// Get reads a key.
func (db *VikDB) Get(key string) (Entry, error) {
	status, entry, err := db.send("GET", url.PathEscape(key), nil, "", 0, http.StatusNotFound)
	switch {
	case err != nil:
		return Entry{}, err
	case status == http.StatusNotFound && strings.Contains(entry.Value, `"key_not_found"`):
		return Entry{}, nil
	case status == http.StatusNotFound: // a wrong URL
		return Entry{}, fmt.Errorf("GET %s: 404 %s", key, strings.TrimSpace(entry.Value))
	case entry.ETag == "":
		return Entry{}, errors.New("a proxy has dropped the ETag")
	}
	return entry, nil
}

// Put writes a key, and returns false if the condition, which may be nil, does not hold.
func (db *VikDB) Put(key, value string, condition Headers) (bool, error) {
	return db.write(url.PathEscape(key), value, condition)
}

func (db *VikDB) write(path, value string, condition Headers) (bool, error) {
	// All attempts have the same idempotency key, so the cluster applies only one of them.
	id := make([]byte, 16)
	if _, err := rand.Read(id); err != nil {
		return false, err
	}
	headers := Headers{"Idempotency-Key": hex.EncodeToString(id)}
	for name, text := range condition {
		headers[name] = text
	}
	status, _, err := db.send("PUT", path, headers, value, 0, http.StatusPreconditionFailed)
	return status == http.StatusOK, err
}

// Update replaces a value with the result of change, and starts over if another client was faster.
// It keeps the key's TTL.
func (db *VikDB) Update(key string, change func(Entry) string) (string, error) {
	for {
		entry, err := db.Get(key)
		if err != nil {
			return "", err
		}
		condition := Headers{"If-Match": entry.ETag}
		if entry.ETag == "" {
			condition = Headers{"If-None-Match": "*"}
		}
		value := change(entry)
		if stored, err := db.write(url.PathEscape(key)+"?keep_ttl=true", value, condition); stored || err != nil {
			return value, err
		}
	}
}

// Follow calls onChange with all keys and values in a folder such as "config/", now and after each change.
// It never returns.
func (db *VikDB) Follow(folder string, onChange func(map[string]string)) {
	path := fmt.Sprintf("%s/?wait=%.0f", url.PathEscape(strings.TrimSuffix(folder, "/")), pollTime.Seconds())
	var condition Headers
	for {
		status, reply, err := db.send("GET", path, condition, "", pollTime, http.StatusNotModified)
		if status == http.StatusOK {
			var state map[string]string
			if err = json.Unmarshal([]byte(reply.Value), &state); err == nil {
				if reply.ETag != "" {
					condition = Headers{"If-None-Match": reply.ETag}
				}
				onChange(state)
			}
		}
		if err != nil {
			log.Print(err)
		}
		if err != nil || reply.ETag == "" {
			time.Sleep(time.Second) // the next request would return at once
		}
	}
}

// send tries one node after another, until one responds with 200 or the status expected.
func (db *VikDB) send(
	method, path string, headers Headers, body string, wait time.Duration, expected int,
) (int, Entry, error) {
	for deadline := time.Now().Add(retryTime); ; {
		route := db.route.Load()
		response, text, err := db.attempt(route, method, path, headers, body, attemptTime+wait)
		status, pause := 0, 100*time.Millisecond
		if err == nil {
			status = response.StatusCode
			err = fmt.Errorf("%s %s: %d %s", method, path, status, strings.TrimSpace(text))
		}
		switch status {
		case http.StatusOK, expected:
			return status, Entry{text, response.Header.Get("ETag")}, nil
		case http.StatusTooManyRequests:
			pause = time.Second
			if seconds, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil {
				pause = time.Duration(seconds) * time.Second
			}
		case 0, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			db.route.CompareAndSwap(route, route+1)
		default:
			return 0, Entry{}, err
		}
		if time.Now().After(deadline) {
			return 0, Entry{}, fmt.Errorf("no node could serve it, but a write may have taken effect: %w", err)
		}
		time.Sleep(pause)
	}
}

func (db *VikDB) attempt(
	route uint64, method, path string, headers Headers, body string, timeout time.Duration,
) (*http.Response, string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	endpoint := strings.Trim(db.Endpoints[route%uint64(len(db.Endpoints))], " /")
	request, err := http.NewRequestWithContext(ctx, method, endpoint+"/raw/"+path, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	for name, text := range headers {
		request.Header.Set(name, text)
	}
	request.Header.Set("Vik-Route", fmt.Sprint(route))
	if db.Token != "" {
		request.Header.Set("Authorization", "Bearer "+db.Token)
	}
	response, err := httpClient.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response, string(text), err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	endpoints, isSet := os.LookupEnv("VIKDB_ENDPOINTS")
	if !isSet {
		endpoints = "http://localhost:8080,http://localhost:8082,http://localhost:8084"
	} else if strings.TrimSpace(endpoints) == "" {
		log.Fatal("VIKDB_ENDPOINTS is empty")
	}
	db := &VikDB{Endpoints: strings.Split(endpoints, ","), Token: os.Getenv("VIKDB_TOKEN")}

	must(db.Put("demo/go", "hello", nil))
	fmt.Println("demo/go:", must(db.Get("demo/go")).Value)

	go db.Follow("demo/", func(state map[string]string) { fmt.Printf("folder: %s\n", must(json.Marshal(state))) })
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println("counter:", must(db.Update("demo/counter", func(entry Entry) string {
			count, _ := strconv.Atoi(entry.Value) // 0 if the key is missing
			return strconv.Itoa(count + 1)
		})))
	}
}
