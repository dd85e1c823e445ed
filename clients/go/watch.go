package vikdb

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Position is a place in a cluster's changes. With its Cluster, a watch notices that the cluster was restored.
type Position struct {
	Version uint64
	Cluster string
}

// Change is a write to one key. After a delete, only Key and Version are set, and the key need not have existed.
type Change struct {
	Entry
	IsDelete bool
	// Reason is why a key was deleted: "delete", "expired" or "lease".
	Reason string
}

func (i *item) change(version uint64) Change {
	change := Change{i.entry(string(i.Key)), i.Op == "delete", i.Reason}
	change.Version = version
	return change
}

// Event is all changes of one version, or a whole state.
type Event struct {
	// IsReset says that Changes has a put for every key, and replaces all that you knew.
	IsReset bool
	Changes []Change
	// Position is where a later watch continues.
	Position Position
}

// WatchOptions say where a watch begins. By default, that is when a node accepts it.
type WatchOptions struct {
	// After is the position of an event or a list, or has the version of a recent write.
	After *Position
	// InitialState begins with a reset, unless After can be used. Another comes instead of ErrGone.
	InitialState bool
	// OnStart is called once, before any event, when a node has accepted the watch. It misses no later write.
	OnStart func()
}

// Watch calls handle for every change to a key, once and in order, until the context ends or handle returns an error.
//
// Once a node has accepted the watch, it waits out any outage, and logs a warning if that lasts. It fails with ErrGone
// if the cluster no longer has the next change, or was restored.
func (c *Client) Watch(ctx context.Context, key string, options WatchOptions, handle func(Event) error) error {
	if key == "" {
		return invalid("the key must not be empty")
	}
	return c.newWatch("key", key, options, handle).run(ctx)
}

// WatchPrefix is like Watch, for the keys with a prefix.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, options WatchOptions, handle func(Event) error) error {
	return c.newWatch("prefix", prefix, options, handle).run(ctx)
}

const (
	// A node is asked for a line every second, but may pause for longer while it lists the state.
	progressSilence time.Duration = 3 * time.Second
	stateSilence    time.Duration = 15 * time.Second
	// An interruption is logged once it has lasted this long, which allows for an election and a frozen node or two.
	outageTime time.Duration = 7 * time.Second
)

// watch reads changes without gaps or duplicates: when a stream ends or falls silent, it resumes at the next endpoint.
type watch struct {
	client *Client
	target string
	// The handler has everything up to here. It is nil at first, and in the middle of a state.
	position   *Position
	wantsState bool
	handle     func(Event) error
	// Called whenever the node has shown that the handler is up to date.
	noteProgress func(Position)
	onStart      func()
	// Whether to wait out an outage before the watch has begun, and to keep trying after any error once it has.
	isPersistent bool
	hasBegun     bool
	lastProgress time.Time
	silence      time.Duration
	backoff      backoff
	warning      *warning
}

type watchLine struct {
	item
	Type    string `json:"type"`
	ID      uint64 `json:"id"`
	Cluster string `json:"cluster"`
	Changes []item `json:"changes"`
	RetryMS int64  `json:"retry_ms"`
}

func (c *Client) newWatch(parameter, keys string, options WatchOptions, handle func(Event) error) *watch {
	w := &watch{
		client: c, target: "/kv/watch?progress=1&encoding=base64&" + parameter + "=" + encode(keys),
		wantsState: options.InitialState, handle: handle, noteProgress: func(Position) {}, onStart: options.OnStart,
		silence: progressSilence, warning: c.warning("the watch of %q is falling behind", keys),
	}
	if options.After != nil {
		after := *options.After
		w.position = &after
	}
	if w.wantsState {
		w.target += "&initial=true"
	}
	return w
}

func (w *watch) run(callers context.Context) error {
	ctx, cancel := w.client.join(callers, w.client.lifetime)
	defer cancel()
	for w.lastProgress = time.Now(); ; {
		reply, err := w.open(ctx)
		if err == nil {
			var isHandlers bool
			if isHandlers, err = w.read(ctx, reply); isHandlers {
				return err
			} else if err == nil {
				continue
			}
			if ctx.Err() == nil {
				w.client.movePast(reply.route)
			}
		}
		if w.client.lifetime.Err() != nil {
			return ErrClosed
		} else if callers.Err() != nil {
			return callers.Err()
		}
		isInterruption := reply != nil
		if !w.outlasts(err, isInterruption) {
			return err
		}
		if !isInterruption || time.Since(w.lastProgress) > outageTime {
			w.warning.log(err)
		}
		sleep(ctx, w.backoff.next())
	}
}

func (w *watch) outlasts(err error, isInterruption bool) bool {
	if w.hasBegun {
		return isTemporary(err) || w.isPersistent
	}
	isEarly := isInterruption && time.Since(w.lastProgress) <= w.client.timeout
	return isTemporary(err) && (isEarly || w.isPersistent && w.client.hasContact.Load())
}

func (w *watch) open(ctx context.Context) (*reply, error) {
	r := request{
		method: http.MethodGet, target: w.target, readsPast: true, isStream: true, pool: w.client.streams,
		// The first attempt is brief, because the next node may be frozen too.
		silence: time.Second,
	}
	if w.position != nil {
		r.target += "&since=" + decimal(w.position.Version)
		if w.position.Cluster != "" {
			r.target = withParameter(r.target, "cluster", url.QueryEscape(w.position.Cluster))
		}
	}
	if w.hasBegun {
		r.timeout = least(w.client.timeout, outageTime)
	}
	return w.client.send(ctx, r)
}

// read handles the lines of one stream, until it ends or the handler fails. It returns no error if it has ended the
// stream itself, so that the cluster sees that the client has moved to a new secret.
func (w *watch) read(ctx context.Context, response *reply) (isHandlers bool, err error) {
	stream := response.stream
	defer stream.Close()
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxResponseBytes)
	lines.Split(completeLines)
	var cluster string
	var state []Change
	for stream.silence = w.silence; ctx.Err() == nil && lines.Scan(); {
		var line watchLine
		if json.Unmarshal(lines.Bytes(), &line) != nil || line.Type == "" {
			return false, errUnexpected
		}
		if !w.hasBegun && w.onStart != nil {
			w.onStart()
		}
		w.hasBegun = true
		w.client.hasContact.Store(true)
		event := Event{Position: Position{line.ID, cluster}}
		switch line.Type {
		case "created":
			// If the state was asked for, it may follow, and a watch cannot resume in the middle of it.
			if cluster = line.Cluster; !w.wantsState {
				w.position = &Position{line.ID, cluster}
			}
			continue
		case "reset":
			w.position, state, stream.silence = nil, nil, stateSilence
			continue
		case "item":
			state = append(state, line.change(line.Version))
			continue
		case "synced":
			event.IsReset, event.Changes, state = true, state, nil
		case "change":
			for _, change := range line.Changes {
				event.Changes = append(event.Changes, change.change(line.ID))
			}
		case "progress":
		case "end":
			sleep(ctx, least(time.Duration(line.RetryMS)*time.Millisecond, 10*time.Second))
			return false, newError("unavailable", "the node has ended the stream")
		default:
			continue
		}
		if line.Type != "progress" {
			if err := w.handle(event); err != nil {
				return true, err
			}
		}
		w.advance(event.Position)
		stream.silence = w.silence
		if w.client.token.isOutdated(response.token) {
			return false, nil
		}
	}
	if err = lines.Err(); errors.Is(err, errSilent) {
		// The network may be slow, whichever node is at its end.
		w.silence = least(2*w.silence, stateSilence)
	} else if err == nil {
		err = io.EOF
	}
	return false, newError("unavailable", "the stream has ended: %v", err)
}

func (w *watch) advance(position Position) {
	w.position, w.lastProgress, w.silence, w.backoff = &position, time.Now(), progressSilence, backoff{}
	w.warning.reset()
	w.noteProgress(position)
}

// completeLines is like bufio.ScanLines, but drops a last line that the end of the stream has cut short.
func completeLines(data []byte, _ bool) (int, []byte, error) {
	if end := bytes.IndexByte(data, '\n'); end >= 0 {
		return end + 1, data[:end], nil
	}
	return 0, nil, nil
}
