package vikdb

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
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

// tlsSource has TLS settings that follow their files.
type tlsSource struct {
	ca, cert, key secretFile
	isFixed       bool
	settings      atomic.Pointer[tls.Config]
	warning       *warning
}

func newTLSSource(config Config, warning *warning) (*tlsSource, error) {
	if (config.CertFile == "") != (config.KeyFile == "") {
		return nil, invalid("set both CertFile (VIKDB_TLS_CERT_FILE) and KeyFile (VIKDB_TLS_KEY_FILE), or neither")
	}
	s := &tlsSource{
		ca:      newSecretFile("CAFile (VIKDB_TLS_CA_FILE)", config.CAFile),
		cert:    newSecretFile("CertFile (VIKDB_TLS_CERT_FILE)", config.CertFile),
		key:     newSecretFile("KeyFile (VIKDB_TLS_KEY_FILE)", config.KeyFile),
		isFixed: config.TLS != nil,
		warning: warning,
	}
	if s.isFixed {
		s.settings.Store(config.TLS.Clone())
		return s, nil
	}
	return s, s.load()
}

func (s *tlsSource) load() error {
	settings := &tls.Config{MinVersion: tls.VersionTLS12}
	if s.ca.path != "" {
		authorities, err := s.ca.read()
		if err != nil {
			return err
		}
		settings.RootCAs = x509.NewCertPool()
		if !settings.RootCAs.AppendCertsFromPEM(authorities) {
			return invalid("%s must contain certificates in PEM format", s.ca.path)
		}
	}
	if s.cert.path != "" {
		identity, err := s.readIdentity()
		if err != nil {
			return err
		}
		settings.Certificates = []tls.Certificate{identity}
	}
	s.settings.Store(settings)
	return nil
}

func (s *tlsSource) readIdentity() (identity tls.Certificate, err error) {
	cert, err := s.cert.read()
	if err != nil {
		return identity, err
	}
	key, err := s.key.read()
	if err != nil {
		return identity, err
	}
	if identity, err = tls.X509KeyPair(cert, key); err != nil {
		err = invalid("%s and %s must be a certificate and its unencrypted key, in PEM format: %s",
			s.cert.path, s.key.path, strings.TrimPrefix(err.Error(), "tls: "))
	}
	return identity, err
}

// forHost returns the settings for a new connection.
func (s *tlsSource) forHost(host string) *tls.Config {
	if !s.isFixed && s.ca.canBeReread() && s.cert.canBeReread() && s.key.canBeReread() {
		// A file may be half written, or the key may not have followed its certificate yet.
		if err := s.load(); err != nil {
			s.warning.log(err)
		} else {
			s.warning.reset()
		}
	}
	settings := s.settings.Load().Clone()
	if settings.ServerName == "" {
		settings.ServerName = host
	}
	// The caller's settings may offer HTTP/2, which this client does not speak.
	settings.NextProtos = nil
	return settings
}
