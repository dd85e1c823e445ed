package vikdb

import (
	"errors"
	"fmt"
)

// Error is a failed call. Test for its cause with errors.Is and the variables of this package.
type Error struct {
	// Code is a code of the HTTP API, or one of the client's own.
	Code    string
	Message string
	// Key is set if the call was about one key.
	Key string
	// Replayed says that this is the result of an earlier attempt with the same idempotency key.
	Replayed bool
	// MayBeApplied is true for a write that may have taken effect, or may still do so. Otherwise it never will.
	MayBeApplied bool
	// After ErrConditionFailed, these are the key's current version and lease. The version of a missing key is 0.
	Version, Lease uint64

	cause error
	// Set if the call was cancelled because its context is that of a lock or lease that was lost.
	loss *Error
	// Whether the node may be answering about what an earlier attempt of the same call has done.
	followsOpenAttempt bool
}

var (
	// ErrOutcomeUnknown matches any Error with MayBeApplied.
	ErrOutcomeUnknown = errors.New("vikdb: the write may have taken effect")

	ErrKeyNotFound     error = newError("key_not_found", "the key does not exist")
	ErrConditionFailed error = newError("precondition_failed", "the condition does not hold")
	ErrLeaseNotFound   error = newError("lease_not_found", "the lease has expired or was revoked")
	ErrConflict        error = newError("conflict", "the operation does not fit the key's value or lease")
	ErrTooLarge        error = newError("too_large", "the key, value or request is too large")
	ErrGone            error = newError("gone", "the cluster no longer has that state or those changes")
	ErrUnauthorized    error = newError("unauthorized", "the token is missing or invalid")
	ErrForbidden       error = newError("forbidden", "the token lacks a right")
	ErrInvalid         error = newError("bad_request", "an argument is invalid")
	ErrUnavailable     error = newError("unavailable", "no node served the request in time")
	ErrLockHeld        error = newError("lock_held", "someone else holds the lock")
	ErrLost            error = newError("lost", "the lock or lease was lost")
	ErrClosed          error = newError("closed", "the client is closed")

	errUnexpected error = newError("unexpected_response", "the response is not from a VikDB node")
)

func newError(code, format string, arguments ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, arguments...)}
}

func invalid(format string, arguments ...any) error {
	return newError("bad_request", format, arguments...)
}

func (e *Error) Error() string {
	text := "vikdb: " + e.Message
	if e.Key != "" {
		text = fmt.Sprintf("vikdb: key %.200q: %s", e.Key, e.Message)
	}
	if e.Replayed {
		text += "; this is a replay of the first attempt with this idempotency key"
	}
	if e.MayBeApplied {
		text += "; the write may have taken effect, or may still do so"
	}
	return text
}

// Is reports whether the target has the same code, or is ErrOutcomeUnknown and that applies. A call that was
// cancelled by the loss of a lock or lease also matches ErrLost.
func (e *Error) Is(target error) bool {
	if other, ok := target.(*Error); ok {
		return other.Code == e.Code || e.loss != nil && other.Code == e.loss.Code
	}
	return target == ErrOutcomeUnknown && e.MayBeApplied
}

// Unwrap returns the error of the context or of TokenFunc, if that has ended the call.
func (e *Error) Unwrap() error { return e.cause }

// isTemporary reports whether the cause may go away by itself. A proxy can say anything while it reloads.
func isTemporary(err error) bool {
	var e *Error
	return errors.As(err, &e) && e.cause == nil &&
		(e.Code == "unavailable" || e.Code == "disk_full" || e.Code == "unexpected_response")
}
