package vikdb

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Config has a client's settings. Those that are left empty come from the same variables as for the command line.
type Config struct {
	// Endpoints are URLs such as "http://node1:8080". List every node, or one load balancer: no other address is ever
	// contacted. The default is VIKDB_ENDPOINTS, or else http://localhost:8080.
	Endpoints []string
	// Timeout limits each request, including its retries. The default is 10 seconds, and the most is 10 minutes.
	Timeout time.Duration
	// Token is an access token, and TokenFile a file with one, whose replacement is noticed within ten seconds. The
	// defaults are VIKDB_TOKEN and VIKDB_TOKEN_FILE.
	Token, TokenFile string
	// TokenFunc returns the token instead. It is called for every attempt, from any goroutine, so it should cache.
	TokenFunc func(context.Context) (string, error)
	// CAFile has the CAs for https, instead of the system's. CertFile and KeyFile are a client certificate. All are
	// PEM, and are read again for each new connection. The defaults are VIKDB_TLS_CA_FILE, VIKDB_TLS_CERT_FILE and
	// VIKDB_TLS_KEY_FILE.
	CAFile, CertFile, KeyFile string
	// TLS replaces those three files and their variables.
	TLS *tls.Config
	// WrapTransport is called once, to add tracing or metrics. Its result sees every attempt, with the values of the
	// caller's context. It must pass each request on once, with its context, because the client does the retrying.
	// Calls then never share a request, which is slower if many are made at once.
	WrapTransport func(http.RoundTripper) http.RoundTripper
	// Logger gets warnings about outages that background work waits out. The default is log.Default().
	Logger *log.Logger
}

// The cluster remembers an idempotency key for at least this long, so no retry may come later.
const maxTimeout time.Duration = 10 * time.Minute

// String leaves out the token.
func (c Config) String() string { return fmt.Sprintf("vikdb.Config%v", c.Endpoints) }

// GoString leaves out the token.
func (c Config) GoString() string { return c.String() }

// complete fills in the defaults, and gives each endpoint the form scheme://host:port.
func (c Config) complete() (Config, error) {
	if c.Logger == nil {
		c.Logger = log.Default()
	}
	if c.Token == "" && c.TokenFile == "" && c.TokenFunc == nil {
		c.Token, c.TokenFile = os.Getenv("VIKDB_TOKEN"), os.Getenv("VIKDB_TOKEN_FILE")
		if c.Token != "" && c.TokenFile != "" {
			c.Logger.Print("warning: VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
			c.TokenFile = ""
		}
	}
	for name, field := range map[string]*string{"CA": &c.CAFile, "CERT": &c.CertFile, "KEY": &c.KeyFile} {
		if c.TLS != nil && *field != "" {
			return c, invalid("set either TLS, or CAFile, CertFile and KeyFile")
		} else if c.TLS == nil && *field == "" {
			*field = os.Getenv("VIKDB_TLS_" + name + "_FILE")
		}
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	if c.Timeout < 0 || c.Timeout > maxTimeout {
		return c, invalid("Timeout must be positive and at most %v, but is %v", maxTimeout, c.Timeout)
	}
	urls := c.Endpoints
	if urls == nil {
		urls = []string{"http://localhost:8080"}
		if list, isSet := os.LookupEnv("VIKDB_ENDPOINTS"); isSet {
			urls = splitList(list)
		}
	}
	// A script has probably failed to fill it in, and does not mean this machine.
	if len(urls) == 0 {
		return c, invalid("Endpoints or VIKDB_ENDPOINTS is empty: list the nodes, or leave it unset to use localhost")
	}
	var err error
	c.Endpoints, err = parseEndpoints(urls, c.TLS != nil || c.CAFile != "" || c.CertFile != "" || c.KeyFile != "")
	return c, err
}

func splitList(list string) (entries []string) {
	for _, entry := range strings.Split(list, ",") {
		if trim(entry) != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

func parseEndpoints(urls []string, hasTLS bool) ([]string, error) {
	scheme := "http"
	if hasTLS {
		scheme = "https"
	}
	var endpoints []string
	for number, url := range urls {
		endpoint := parseEndpoint(url, scheme)
		switch {
		case endpoint == "":
			// It is not quoted, because it may hold a password, or be a secret in the wrong place.
			return nil, invalid("endpoint %d is invalid: write http://host:port or https://host:port", number+1)
		case hasTLS && !isHTTPS(endpoint):
			return nil, invalid("TLS is configured, but %s would not use it: write https://", endpoint)
		case number > 0 && isHTTPS(endpoint) != isHTTPS(endpoints[0]):
			return nil, invalid("the endpoints mix http and https: use one scheme for all")
		case indexOf(endpoints, endpoint) < 0:
			endpoints = append(endpoints, endpoint)
		}
	}
	return endpoints, nil
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

var endpointPattern = regexp.MustCompile(`^(?:(https?)://)?([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::([0-9]{1,5}))?/?$`)

// parseEndpoint returns "" for text that is no endpoint.
func parseEndpoint(url, defaultScheme string) string {
	parts := endpointPattern.FindStringSubmatch(strings.ToLower(trim(url)))
	if parts == nil {
		return ""
	}
	scheme, host, digits := parts[1], strings.Trim(parts[2], "[]"), parts[3]
	if digits == "" {
		digits = defaultPorts[scheme]
	}
	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || port == 0 {
		return ""
	}
	if scheme == "" {
		scheme = defaultScheme
	}
	return scheme + "://" + net.JoinHostPort(host, decimal(port))
}

func isHTTPS(endpoint string) bool { return strings.HasPrefix(endpoint, "https:") }

// hostField leaves out the scheme's default port, with which a proxy's rules for the host would not match.
func hostField(endpoint string) string {
	scheme, address, _ := strings.Cut(endpoint, "://")
	return strings.TrimSuffix(address, ":"+defaultPorts[scheme])
}

func indexOf(texts []string, wanted string) int {
	for position, text := range texts {
		if text == wanted {
			return position
		}
	}
	return -1
}

// trim removes what text from a file often has: a byte order mark and a line ending.
func trim(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

func decimal(number uint64) string { return strconv.FormatUint(number, 10) }
