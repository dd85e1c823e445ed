package vikdb

import (
	"net/http"
	"regexp"
	"strings"
	"time"
)

// Option changes one call. Each method lists the options that it takes, and fails with ErrInvalid for any other.
type Option struct {
	// Options of one kind exclude each other.
	name, kind string
	apply      func(*options)
	err        error
}

type options struct {
	expiry
	header         http.Header
	idempotencyKey string
	onReplay       func()
	at             string
	isStale        bool
	isUngrouped    bool
}

// expiry is the fields of a put that say when its key is deleted.
type expiry struct {
	TTL     float64 `json:"ttl,omitempty"`
	Lease   uint64  `json:"lease,omitempty"`
	KeepTTL bool    `json:"keep_ttl,omitempty"`
}

// TTL deletes the key after this time, which is at least a second.
func TTL(ttl time.Duration) Option {
	return Option{"TTL", "expiry", func(o *options) { o.TTL = seconds(ttl) }, checkTTL(ttl)}
}

// WithLease deletes the key when the lease with this id ends.
func WithLease(id uint64) Option {
	option := Option{"WithLease", "expiry", func(o *options) { o.Lease = id }, nil}
	if id == 0 {
		option.err = invalid("0 is not the id of a lease")
	}
	return option
}

// KeepTTL keeps the key's TTL or lease, which a put otherwise clears. A missing key is then ErrKeyNotFound.
func KeepTTL() Option { return Option{"KeepTTL", "expiry", func(o *options) { o.KeepTTL = true }, nil} }

// IfVersion fails with ErrConditionFailed unless the key has this version. A missing key has version 0.
func IfVersion(version uint64) Option {
	if version == 0 {
		return condition("IfVersion", "If-None-Match", "*")
	}
	return condition("IfVersion", "If-Match", entityTag(version))
}

// IfAbsent fails with ErrConditionFailed if the key exists.
func IfAbsent() Option { return condition("IfAbsent", "If-None-Match", "*") }

// IfExists fails with ErrConditionFailed if the key is missing.
func IfExists() Option { return condition("IfExists", "If-Match", "*") }

func condition(name, field, value string) Option {
	return Option{name, "condition", func(o *options) { o.header = http.Header{field: {value}} }, nil}
}

var idempotencyKeyPattern = regexp.MustCompile(`^[!-~]([ -~]*[!-~])?$`)

// IdempotencyKey applies a write once, even if another call or process repeats it with this key.
func IdempotencyKey(key string) Option {
	option := Option{"IdempotencyKey", "key", func(o *options) { o.idempotencyKey = key }, nil}
	if !idempotencyKeyPattern.MatchString(key) {
		option.err = invalid("an idempotency key must be printable ASCII, such as a UUID")
	}
	return option
}

// OnReplay goes with IdempotencyKey. Its function is called before the write returns, if the result is that of an
// earlier attempt with the key. Errors have the field Replayed instead.
func OnReplay(report func()) Option {
	return Option{"OnReplay", "report", func(o *options) { o.onReplay = report }, nil}
}

// At reads the state after the write with this version. It fails with ErrGone if no node's history reaches that far.
func At(version uint64) Option {
	return Option{"At", "point", func(o *options) { o.at = decimal(version) }, nil}
}

// Stale reads one node's state, which needs no majority but may be out of date.
func Stale() Option {
	return Option{"Stale", "consistency", func(o *options) { o.isStale = true }, nil}
}

// ungrouped is for locks and registrations, which must not wait for the application's calls. Every call takes it.
var ungrouped = Option{"ungrouped", "ungrouped", func(o *options) { o.isUngrouped = true }, nil}

// groupedAs returns the kind, unless the call must go alone.
func (o options) groupedAs(kind *groupKind) *groupKind {
	if o.isUngrouped || o.isStale || o.at != "" {
		return nil
	}
	return kind
}

// collect applies the options, each of which must have one of the allowed names or kinds.
func collect(given []Option, allowed ...string) (options, error) {
	var result options
	for position, option := range given {
		if option.err != nil {
			return result, option.err
		}
		if indexOf(allowed, option.name) < 0 && indexOf(allowed, option.kind) < 0 && option.name != ungrouped.name {
			return result, invalid("this call does not take the option %q", option.name)
		}
		for _, earlier := range given[:position] {
			if earlier.kind == option.kind {
				return result, invalid("pass only one of the options %s and %s", earlier.name, option.name)
			}
		}
		option.apply(&result)
	}
	return result, nil
}

// query has the parameters of a read. The consistency is always stated, because a node's default may be either.
func (o options) query() string {
	parameters := []string{"consistency=linearizable"}
	if o.isStale {
		parameters[0] = "consistency=stale"
	}
	if o.at != "" {
		parameters = append(parameters, "at="+o.at)
	}
	return strings.Join(parameters, "&")
}

func checkTTL(ttl time.Duration) error {
	if ttl < time.Second {
		return invalid("a TTL must be at least a second, but is %v", ttl)
	}
	return nil
}

func seconds(duration time.Duration) float64 { return float64(duration.Milliseconds()) / 1000 }

func entityTag(version uint64) string { return `"` + decimal(version) + `"` }
