package porttest

import (
	"net"
	"testing"
)

// Refusing returns a loopback address that refuses connections. It is the local address of a client socket that stays
// open until the test ends, so no other program can listen on that address.
func Refusing(t testing.TB) string {
	t.Helper()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	client, err := net.Dial("tcp", server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client.LocalAddr().String()
}
