package grpc_test

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/processor"
)

// storeEnv names an environment variable. If it is set, the test binary runs a fake store instead of the tests.
const storeEnv = "TIKVX_TEST_STORE"

func TestMain(m *testing.M) {
	if os.Getenv(storeEnv) != "" {
		runStore()
		return
	}
	goleak.VerifyTestMain(m)
}

// runStore serves until standard input is closed.
func runStore() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	s := serveOn(listener)
	s.data["k"] = make([]byte, 100)
	fmt.Println(s.address)
	bufio.NewReader(os.Stdin).ReadByte()
	s.stop()
}

// startStoreProcess starts a store in another process.
func startStoreProcess(t testing.TB) (address string, pid int) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), storeEnv+"=1")
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		in.Close()
		cmd.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	return strings.TrimSpace(line), cmd.Process.Pid
}

// waiter is a sink that wakes one caller, as internal/drive does.
type waiter struct {
	wake  chan struct{}
	value []byte
	kind  ports.EventKind
}

func (w *waiter) Post(ev ports.Event) {
	w.kind = ev.Kind
	if reply, ok := ev.Reply.(*ports.GetReply); ok {
		w.value = append(w.value[:0], reply.Value...)
	}
	if ev.Lease != nil {
		ev.Lease.Release()
	}
	w.wake <- struct{}{}
}

// BenchmarkGet measures the adapter's share of a snapshot get from a store in another process. It reports latency and
// this process's CPU time.
func BenchmarkGet(b *testing.B) {
	for _, callers := range []int{1, 32, 256} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) { benchmarkGet(b, callers) })
	}
}

func benchmarkGet(b *testing.B, callers int) {
	address, _ := startStoreProcess(b)
	c := clock.New()
	defer c.Close()
	n := grpc.New(grpc.Config{ClusterID: 1, Clock: c})
	defer n.Close()
	to := ports.Endpoint{Store: 1, Address: address}
	hdr := ports.Header{Region: ports.RegionVersion{ID: 77}, Peer: ports.Peer{ID: 78, Store: 1}}
	var left atomic.Int64
	left.Store(int64(b.N))
	b.ReportAllocs()
	before := processor.Time()
	b.ResetTimer()
	var done sync.WaitGroup
	for range callers {
		done.Go(func() {
			w := &waiter{wake: make(chan struct{}, 1)}
			req := &ports.GetRequest{Key: []byte("k"), TS: 449_000_000_000_000_000}
			for left.Add(-1) >= 0 {
				n.Submit(to, &hdr, req, c.Now().Add(time.Minute), ports.Tok{}, w)
				<-w.wake
				if w.kind != ports.EventReply || !bytes.Equal(w.value, make([]byte, 100)) {
					b.Error("no value")
				}
			}
		})
	}
	done.Wait()
	b.StopTimer()
	b.ReportMetric(float64(processor.Time()-before)/float64(b.N), "cpu-ns/op")
}
