package grpc_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// The store's process is stopped with SIGSTOP. Its sockets stay open, and the kernel still accepts data for them.
func TestStoppedStoreIsDetectedAsHung(t *testing.T) {
	t.Parallel()
	address, pid := startStoreProcess(t)
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) }) // runs before the cleanup that makes the process exit
	r := newFixture(t, grpc.Config{})
	requireServed(t, r.send(address, get("x"), time.Minute))
	stopProcess(t, pid)
	ev, listened := r.sendTimed(address, get("x"))
	requireFailed(t, ev, ports.EventLost, ports.CauseHung)
	require.Less(t, listened, 2*ports.SilenceLimit+ports.SilenceLimit/2)
	ev, listened = r.sendTimed(address, get("x"))
	require.Equal(t, ports.EventUnsent, ev.Kind, "the handshake of a new connection is not answered either")
	require.Less(t, listened, 2*ports.SilenceLimit+ports.SilenceLimit/2)
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	r.retryUntilServed(address)
}

// sendTimed sends a request, and returns its result and the waiting time. The time is counted in fixed steps, so that
// scheduling delays of this process are excluded.
func (r *fixture) sendTimed(address string, req ports.Request) (ports.Event, time.Duration) {
	const step = 20 * time.Millisecond
	box := make(porttest.Mailbox, 1)
	to := ports.Endpoint{Store: 1, Address: address}
	r.network.Submit(to, &header, req, r.clock.Now().Add(time.Minute), ports.Tok{}, box)
	for listened := time.Duration(0); ; listened += step {
		select {
		case ev := <-box:
			return ev, listened
		case <-time.After(step):
		}
	}
}

// isStopped reports whether a process is in the stopped state, which it reaches shortly after SIGSTOP.
func isStopped(t *testing.T, pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(t, err)
	_, state, ok := bytes.Cut(stat, []byte(") "))
	require.True(t, ok)
	return state[0] == 'T'
}

// clientEnv names the environment variable that passes the store address to the child process of TestStoppedClient.
const clientEnv = "TIKVX_TEST_CLIENT_OF"

// TestStoppedClient stops a client's process with SIGSTOP while its requests are in flight, for longer than their
// deadlines and the liveness timeout. The store responds in the meantime. After SIGCONT the client must receive all
// replies.
func TestStoppedClient(t *testing.T) {
	const deadline = 3 * ports.SilenceLimit
	requests := []ports.Request{
		&ports.RawPutRequest{Key: []byte("k"), Value: []byte("v")},
		&ports.RawCompareAndSwapRequest{Key: []byte("other"), Value: []byte("v"), PreviousAbsent: true},
	}
	if address := os.Getenv(clientEnv); address != "" {
		r, box := newFixture(t, grpc.Config{}), make(porttest.Mailbox, len(requests))
		r.retryUntilServed(address)
		end := r.clock.Now().Add(deadline)
		for _, req := range requests {
			r.network.Submit(ports.Endpoint{Store: 1, Address: address}, &header, req, end, ports.Tok{}, box)
		}
		for range requests {
			ev := <-box
			require.Equal(t, ports.EventReply, ev.Kind, ev.Cause.Text)
			require.Greater(t, ev.Now, end, "the process was stopped until after the deadline")
		}
		return
	}
	t.Parallel()
	s := newStore(t)
	executed, stop := make(chan struct{}, 100), make(chan struct{})
	s.do(func() {
		s.executed, s.stalled = executed, ports.VerbRawCompareAndSwap
		s.rewrite = func(received *wire.Frame, answer []byte) ([]byte, error) {
			if received.Commands[0].Verb != ports.VerbRawPut {
				return answer, nil
			}
			s.mu.Unlock()
			defer s.mu.Lock()
			<-stop
			return answer, nil
		}
	})
	var out bytes.Buffer
	client := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStoppedClient$")
	client.Env, client.Stdout = append(os.Environ(), clientEnv+"="+s.address), &out
	require.NoError(t, client.Start())
	ended := make(chan error, 1)
	go func() { ended <- client.Wait() }()
	for both := false; !both; {
		select {
		case <-executed:
		case err := <-ended:
			require.FailNow(t, "the client has ended", "%v: %s", err, &out)
		}
		s.do(func() { both = len(s.data) == len(requests) })
	}
	stopProcess(t, client.Process.Pid)
	close(stop)
	s.resume()
	<-time.After(deadline) // a real process cannot be paused in virtual time
	require.NoError(t, client.Process.Signal(syscall.SIGCONT))
	require.NoError(t, <-ended, &out)
	s.do(func() { require.Equal(t, 1, s.streams, "the connection has stayed") })
}

// stopProcess sends SIGSTOP, and waits until the process has stopped.
func stopProcess(t *testing.T, pid int) {
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	for !isStopped(t, pid) {
		runtime.Gosched()
	}
}
