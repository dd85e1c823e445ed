package vikdb

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// How long an address has to accept a connection before the next is tried beside it, as in RFC 8305.
const headStart time.Duration = 250 * time.Millisecond

// dialer opens the connections of attempts.
type dialer struct {
	tls       *tlsSource
	endpoints int
	// By host, the addresses of the last lookup that found others than before.
	addresses sync.Map
}

func (d *dialer) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	plain, err := d.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(address)
	secure := tls.Client(plain, d.tls.forHost(host))
	if err := secure.HandshakeContext(ctx); err != nil {
		plain.Close()
		return nil, err
	}
	return secure, nil
}

// dial begins with the name's next address after each round of failures.
func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	host, port, _ := net.SplitHostPort(address)
	known, err := d.lookUp(ctx, host)
	if err != nil {
		return nil, err
	}
	round := attemptOf(ctx).route.turn / uint32(d.endpoints)
	first := int(round % uint32(len(known)))
	var addresses []string
	for offset := range known {
		addresses = append(addresses, net.JoinHostPort(known[(first+offset)%len(known)], port))
	}
	return dialAny(ctx, network, addresses)
}

// lookUp keeps the order of a name's addresses, which a name server may shuffle.
func (d *dialer) lookUp(ctx context.Context, host string) ([]string, error) {
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	if known, exists := d.addresses.Load(host); exists && containsAll(known.([]string), found) &&
		containsAll(found, known.([]string)) {
		return known.([]string), nil
	}
	d.addresses.Store(host, found)
	return found, nil
}

func containsAll(texts, wanted []string) bool {
	for _, text := range wanted {
		if indexOf(texts, text) < 0 {
			return false
		}
	}
	return true
}

// dialAny returns the first connection that is made. The caller must cancel the context, which ends the others.
func dialAny(ctx context.Context, network string, addresses []string) (net.Conn, error) {
	connections, failures := make(chan net.Conn), make(chan error, len(addresses))
	dial := func(address string) {
		connection, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			failures <- err
			return
		}
		select {
		case connections <- connection:
		case <-ctx.Done():
			connection.Close()
		}
	}
	for started, failed := 0, 0; ; {
		var next <-chan time.Time
		if started < len(addresses) {
			go dial(addresses[started])
			started, next = started+1, time.After(headStart)
		}
		select {
		case connection := <-connections:
			return connection, nil
		case err := <-failures:
			if failed++; failed == len(addresses) {
				return nil, err
			}
		case <-next:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
