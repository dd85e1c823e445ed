package vikdb

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
)

const (
	// A token file is read again for a request that comes this long after the last read.
	tokenLifetime time.Duration = 5 * time.Second
	// How long the previous token stands in for a new one that is rejected, before that gets another try.
	fallbackTime time.Duration = time.Minute
	// A call may try the file's new token, and then the previous one.
	maxTokenChanges int = 2
)

var (
	tokenPattern           = regexp.MustCompile(`^[!-~]+$`)
	errTokenRejected error = errors.New("the cluster rejects the new one in TokenFile (VIKDB_TOKEN_FILE)")
)

// token is a client's access token, if it has one.
type token struct {
	file     secretFile
	function func(context.Context) (string, error)
	warning  *warning

	mutex sync.Mutex
	// The previous one is kept until a node has accepted the latest, because the file may have been replaced wrongly.
	latest, previous      string
	readAt, fallbackUntil time.Time
}

func newToken(config Config, warning *warning) (t *token, err error) {
	t = &token{
		file: newSecretFile("TokenFile (VIKDB_TOKEN_FILE)", config.TokenFile), function: config.TokenFunc,
		warning: warning, readAt: time.Now(),
	}
	switch {
	case config.Token != "" && config.TokenFile != "", config.Token+config.TokenFile != "" && t.function != nil:
		err = invalid("set only one of Token, TokenFile and TokenFunc")
	case config.Token != "":
		t.latest, err = checkToken(config.Token)
	case config.TokenFile != "":
		t.latest, err = t.readFile()
	}
	return t, err
}

func checkToken(text string) (string, error) {
	if text = trim(text); !tokenPattern.MatchString(text) {
		return "", invalid("the token must be one line of printable ASCII without spaces, such as NAME.SECRET")
	}
	return text, nil
}

func (t *token) readFile() (string, error) {
	data, err := t.file.read()
	if err != nil {
		return "", err
	}
	return checkToken(string(data))
}

// reload needs the mutex. It keeps the token if the file is missing or half written.
func (t *token) reload() {
	t.readAt = time.Now()
	if t.file.path == "" || !t.file.canBeReread() {
		return
	}
	if text, err := t.readFile(); err == nil && text != t.latest {
		if t.previous == "" {
			t.previous = t.latest
		}
		t.latest, t.fallbackUntil = text, time.Time{}
	}
}

// current is empty if the client has no token.
func (t *token) current(ctx context.Context, deadline time.Time) (string, error) {
	if t.function == nil {
		return t.stored(), nil
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	text, err := t.function(ctx)
	if err != nil {
		return "", err
	}
	return checkToken(text)
}

func (t *token) stored() string {
	if t.file.path == "" {
		return t.latest
	}
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if time.Since(t.readAt) >= tokenLifetime {
		t.reload()
	}
	if t.previous != "" && time.Now().Before(t.fallbackUntil) {
		return t.previous
	}
	return t.latest
}

// isOutdated reports whether the file has a new secret for the token of a stream. Another token may not be allowed to
// continue the stream from its position.
func (t *token) isOutdated(text string) bool {
	if t.file.path == "" {
		return false
	}
	name, _, _ := strings.Cut(text, ".")
	current := t.stored()
	return current != text && strings.HasPrefix(current, name+".")
}

func (t *token) noteAccepted(text string) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.previous != "" && text == t.latest {
		t.previous = ""
		t.warning.reset()
	}
}

// replace reports whether there is another token to try after a rejection with this status.
func (t *token) replace(ctx context.Context, deadline time.Time, rejected string, status int) bool {
	t.mutex.Lock()
	t.reload()
	if rejected == t.previous && status == http.StatusUnauthorized {
		t.previous = ""
	} else if rejected == t.latest && t.previous != "" && status == http.StatusUnauthorized {
		t.fallbackUntil = time.Now().Add(fallbackTime)
		// The logger is the application's, and may block.
		defer t.warning.log(errTokenRejected)
	}
	t.mutex.Unlock()
	text, err := t.current(ctx, deadline)
	return err == nil && text != rejected
}
