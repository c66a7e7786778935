package dialtest_test

import (
	"net"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/tikvx/tikvx/internal/dial/dialtest"
)

func TestConnectionsKeepTheContractOfNetConn(t *testing.T) {
	nettest.TestConn(t, func() (client, server net.Conn, stop func(), err error) {
		l := dialtest.NewListener(&net.TCPAddr{}, 1<<10)
		defer l.Close()
		accepted := make(chan net.Conn, 1)
		go func() {
			conn, _ := l.Accept()
			accepted <- conn
		}()
		if client, err = l.DialContext(t.Context()); err != nil {
			return nil, nil, nil, err
		}
		server = <-accepted
		return client, server, func() { _, _ = client.Close(), server.Close() }, nil
	})
}
