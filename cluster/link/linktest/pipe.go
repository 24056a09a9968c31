package linktest

import "net"

// Pipe returns the two ends of a connection in memory. Unlike net.Pipe, it buffers writes as TCP does.
func Pipe() (net.Conn, net.Conn) {
	return NewNetwork(0).pipe(new(Member), new(Member))
}
