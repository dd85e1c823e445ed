package vikdb

import (
	"crypto/tls"
	"net"
	"syscall"
	"unsafe"
)

// unacknowledgedBytes is what the kernel holds for the connection's peer.
func unacknowledgedBytes(connection net.Conn) int64 {
	if secure, ok := connection.(*tls.Conn); ok {
		connection = secure.NetConn()
	}
	var count int32
	if socket, err := connection.(*net.TCPConn).SyscallConn(); err == nil {
		// It fails only if the connection is closed, which the attempt notices by itself.
		_ = socket.Control(func(descriptor uintptr) {
			_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, descriptor, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&count)))
		})
	}
	return int64(count)
}
