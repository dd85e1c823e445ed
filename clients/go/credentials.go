package vikdb

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
)

// secretFile is a file with a credential. Its errors name the setting, because the path may be the secret itself.
type secretFile struct{ setting, path string }

// newSecretFile makes the path absolute, because the program may change its directory.
func newSecretFile(setting, path string) secretFile {
	if absolute, err := filepath.Abs(path); path != "" && err == nil {
		path = absolute
	}
	return secretFile{setting, path}
}

// canBeReread is false for a pipe, which could block, and for a file that was deleted.
func (f secretFile) canBeReread() bool {
	status, err := os.Stat(f.path)
	return f.path == "" || err == nil && status.Mode().IsRegular()
}

func (f secretFile) read() ([]byte, error) {
	file, err := os.Open(f.path)
	if err != nil {
		return nil, invalid("cannot open %s, which must be a path: %v", f.setting, errors.Unwrap(err))
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, 4<<20))
	if err != nil {
		return nil, invalid("cannot read %s: %v", f.setting, errors.Unwrap(err))
	}
	// PowerShell's `>` writes UTF-16. Tokens and PEM are ASCII, so dropping the zeros decodes either byte order.
	if bytes.HasPrefix(data, []byte{0xFF, 0xFE}) || bytes.HasPrefix(data, []byte{0xFE, 0xFF}) {
		data = bytes.ReplaceAll(data[2:], []byte{0}, nil)
	}
	// encoding/pem finds a block only at the very start of a line.
	return lineStart.ReplaceAll(data, nil), nil
}

var lineStart = regexp.MustCompile(`(?m)^[\x{feff} \t]+`)

type token struct {
	file secretFile
	text atomic.Pointer[string]
}

var tokenPattern = regexp.MustCompile(`^[!-~]+$`)

func newToken(config Config) (*token, error) {
	t := &token{file: newSecretFile("TokenFile (VIKDB_TOKEN_FILE)", config.TokenFile)}
	t.text.Store(new(string))
	switch {
	case config.Token != "" && config.TokenFile != "":
		return nil, invalid("set only one of Token (VIKDB_TOKEN) and TokenFile (VIKDB_TOKEN_FILE)")
	case config.Token != "":
		return t, t.set(config.Token)
	case config.TokenFile != "":
		return t, t.load()
	}
	return t, nil
}

func (t *token) set(text string) error {
	if text = trim(text); !tokenPattern.MatchString(text) {
		return invalid("the token must be one line of printable ASCII without spaces, such as NAME.SECRET")
	}
	t.text.Store(&text)
	return nil
}

func (t *token) load() error {
	data, err := t.file.read()
	if err != nil {
		return err
	}
	return t.set(string(data))
}

// replace reads the file again, in case the token was rotated. It reports whether there is another token to try.
func (t *token) replace(rejected string) bool {
	return t.file.path != "" && t.file.canBeReread() && t.load() == nil && *t.text.Load() != rejected
}

// dialer opens connections, with TLS settings that follow their files.
type dialer struct {
	net.Dialer
	ca, cert, key secretFile
	settings      atomic.Pointer[tls.Config]
	warning       *warning
}

func newDialer(config Config, warning *warning) (*dialer, error) {
	if (config.CertFile == "") != (config.KeyFile == "") {
		return nil, invalid("set both CertFile (VIKDB_TLS_CERT_FILE) and KeyFile (VIKDB_TLS_KEY_FILE), or neither")
	}
	d := &dialer{
		ca:      newSecretFile("CAFile (VIKDB_TLS_CA_FILE)", config.CAFile),
		cert:    newSecretFile("CertFile (VIKDB_TLS_CERT_FILE)", config.CertFile),
		key:     newSecretFile("KeyFile (VIKDB_TLS_KEY_FILE)", config.KeyFile),
		warning: warning,
	}
	// Newer versions of net/http go on dialling after their request has ended.
	d.Timeout = config.Timeout
	return d, d.load()
}

func (d *dialer) load() error {
	settings := &tls.Config{MinVersion: tls.VersionTLS12}
	if d.ca.path != "" {
		authorities, err := d.ca.read()
		if err != nil {
			return err
		}
		settings.RootCAs = x509.NewCertPool()
		if !settings.RootCAs.AppendCertsFromPEM(authorities) {
			return invalid("%s must contain certificates in PEM format", d.ca.path)
		}
	}
	if d.cert.path != "" {
		identity, err := d.readIdentity()
		if err != nil {
			return err
		}
		settings.Certificates = []tls.Certificate{identity}
	}
	d.settings.Store(settings)
	return nil
}

func (d *dialer) readIdentity() (identity tls.Certificate, err error) {
	cert, err := d.cert.read()
	if err != nil {
		return identity, err
	}
	key, err := d.key.read()
	if err != nil {
		return identity, err
	}
	if identity, err = tls.X509KeyPair(cert, key); err != nil {
		err = invalid("%s and %s must be a certificate and its unencrypted key, in PEM format: %s",
			d.cert.path, d.key.path, strings.TrimPrefix(err.Error(), "tls: "))
	}
	return identity, err
}

func (d *dialer) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	if d.ca.canBeReread() && d.cert.canBeReread() && d.key.canBeReread() {
		// A file may be half written, or the key may not have followed its certificate yet.
		if err := d.load(); err != nil {
			d.warning.log(err)
		} else {
			d.warning.reset()
		}
	}
	return (&tls.Dialer{NetDialer: &d.Dialer, Config: d.settings.Load()}).DialContext(ctx, network, address)
}
