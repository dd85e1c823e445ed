//go:build !linux

package vikdb

import "net"

// unacknowledgedBytes is not known here, so an upload has arrived once the kernel has taken it.
func unacknowledgedBytes(net.Conn) int64 { return 0 }
