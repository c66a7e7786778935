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
	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// TestStoppedProcess stops a store's process with SIGSTOP: its sockets stay open, and the kernel still accepts data
// for them.
func TestStoppedProcess(t *testing.T) {
	t.Parallel()
	address, pid := startStoreProcess(t)
	t.Cleanup(func() { _ = syscall.Kill(pid, syscall.SIGCONT) }) // before the process is asked to end
	r := newRig(t, grpc.Config{})
	requireServed(t, r.ask(address, get("x"), time.Minute))
	stopProcess(t, pid)
	ev, listened := r.listen(address, get("x"))
	requireFailed(t, ev, ports.EventLost, ports.CauseHung)
	require.Less(t, listened, 2*ports.SilenceLimit+ports.SilenceLimit/2)
	ev, listened = r.listen(address, get("x"))
	require.Equal(t, ports.EventUnsent, ev.Kind, "the handshake of a new connection is not answered either")
	require.Less(t, listened, 2*ports.SilenceLimit+ports.SilenceLimit/2)
	require.NoError(t, syscall.Kill(pid, syscall.SIGCONT))
	r.untilServed(address)
}

// listen sends a request, and returns the answer with the time until then. Whenever this process is late, only the time
// that it meant to wait counts.
func (r *rig) listen(address string, req ports.Request) (ports.Event, time.Duration) {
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

// stopped reports whether all threads of a process have stopped, which takes a moment after the signal.
func stopped(t *testing.T, pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(t, err)
	_, state, ok := bytes.Cut(stat, []byte(") "))
	require.True(t, ok)
	return state[0] == 'T'
}

// asClient is set, to the address of a store, in the environment of the client process of TestStoppedClient.
const asClient = "TIKVX_TEST_CLIENT_OF"

// TestStoppedClient stops a client's process with SIGSTOP while its requests are in flight, for longer than their
// deadlines and than a store may be silent. The store answers meanwhile. After SIGCONT the client has all answers.
func TestStoppedClient(t *testing.T) {
	const deadline = 3 * ports.SilenceLimit
	requests := []ports.Request{
		&ports.RawPutRequest{Key: []byte("k"), Value: []byte("v")},
		&ports.RawCompareAndSwapRequest{Key: []byte("other"), Value: []byte("v"), PreviousAbsent: true},
	}
	if address := os.Getenv(asClient); address != "" {
		r, box := newRig(t, grpc.Config{}), make(porttest.Mailbox, len(requests))
		r.untilServed(address)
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
	client.Env, client.Stdout = append(os.Environ(), asClient+"="+s.address), &out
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
	<-time.After(deadline) // the pause of a real process cannot be virtual
	require.NoError(t, client.Process.Signal(syscall.SIGCONT))
	require.NoError(t, <-ended, &out)
	s.do(func() { require.Equal(t, 1, s.streams, "the connection has stayed") })
}

// stopProcess sends SIGSTOP, and waits until the process has stopped.
func stopProcess(t *testing.T, pid int) {
	require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
	for !stopped(t, pid) {
		runtime.Gosched()
	}
}
