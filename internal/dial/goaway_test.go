package dial

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"
)

// readerConn is a connection that reads from an io.Reader.
type readerConn struct {
	net.Conn
	io.Reader
}

func (r readerConn) Read(b []byte) (int, error) { return r.Reader.Read(b) }

// TestOnlyTextsOfGoAwayAreReworded reads frames in pieces of any size. Nothing but the text of a GOAWAY frame changes,
// even if its stream ID or error code contains an underscore byte.
func TestOnlyTextsOfGoAwayAreReworded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sent, want []byte
		for range rapid.IntRange(1, 10).Draw(t, "frames") {
			payload := rapid.SliceOfN(rapid.SampledFrom([]byte("a_")), 0, 30).Draw(t, "payload")
			kind := rapid.SampledFrom([]byte{DataFrame, pingFrame, goAwayFrame}).Draw(t, "type")
			sent = append(sent, frame(kind, 0, payload)...)
			if kind == goAwayFrame && len(payload) > 8 {
				payload = append(payload[:8:8], bytes.ReplaceAll(payload[8:], []byte("_"), []byte(" "))...)
			}
			want = append(want, frame(kind, 0, payload)...)
		}
		var from io.Reader = bytes.NewReader(sent)
		if rapid.Bool().Draw(t, "in pieces") {
			from = iotest.OneByteReader(from)
		}
		got, err := io.ReadAll(&rewordingConn{Conn: readerConn{Reader: from}})
		require.NoError(t, err)
		require.Equal(t, want, got)
	})
}

// quietEnv is set in the child process whose output TestTooManyPingsPrintNothing checks.
const quietEnv = "TIKVX_TEST_QUIET"

// A server closes a connection because of too many pings. The call must fail with that reason, and nothing may be
// printed. The call runs in a child process, because gRPC binds its logger to standard error at startup.
func TestTooManyPingsPrintNothing(t *testing.T) {
	if os.Getenv(quietEnv) != "" {
		callGoAwayServer(t)
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), quietEnv+"=1", "GRPC_GO_LOG_SEVERITY_LEVEL=")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", out)
	require.Empty(t, stderr.String())
}

// callGoAwayServer calls a server that responds with GOAWAY "too_many_pings".
func callGoAwayServer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	served := make(chan error, 1)
	go func() { served <- serveGoAway(listener) }()
	conn, err := grpc.NewClient("passthrough:///"+listener.Addr().String(), grpc.WithDisableRetry(),
		grpc.WithTransportCredentials(DelayPingReplies(RewordGoAway(insecure.NewCredentials()))))
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var in, out []byte
	err = conn.Invoke(ctx, "/s/m", &in, &out, grpc.ForceCodec(emptyCodec{}))
	require.Contains(t, status.Convert(err).Message(), "too many pings")
	require.NoError(t, conn.Close())
	require.NoError(t, <-served)
}

// serveGoAway accepts one connection, and responds to its first request with GOAWAY "too_many_pings".
func serveGoAway(listener net.Listener) error {
	conn, err := listener.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = listener.Close()
	if _, err := io.ReadFull(conn, make([]byte, clientPreface)); err != nil {
		return err
	}
	if _, err := conn.Write(frame(settingsFrame, 0, nil)); err != nil {
		return err
	}
	for header := make([]byte, headerLength); header[3] != headersFrame; {
		if _, err := io.ReadFull(conn, header); err != nil {
			return err
		}
		size := int64(header[0])<<16 | int64(header[1])<<8 | int64(header[2])
		if _, err := io.CopyN(io.Discard, conn, size); err != nil {
			return err
		}
	}
	const enhanceYourCalm = 11
	payload := append([]byte{0, 0, 0, 1, 0, 0, 0, enhanceYourCalm}, "too_many_pings"...)
	_, err = conn.Write(frame(goAwayFrame, 0, payload))
	return err
}

// HTTP/2 frame types that only the test server uses.
const (
	headersFrame  = 1
	settingsFrame = 4
)

// emptyCodec is a gRPC codec for empty messages.
type emptyCodec struct{}

func (emptyCodec) Marshal(any) ([]byte, error) { return nil, nil }
func (emptyCodec) Unmarshal([]byte, any) error { return nil }
func (emptyCodec) Name() string                { return "nothing" }
