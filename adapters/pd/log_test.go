package pd_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/pingcap/log"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
)

// programEnv names an environment variable that holds a PD address. If it is set, the test binary runs
// runLoggingProgram instead of the tests. A child process is needed because the global logger binds to standard output
// at startup.
const programEnv = "TIKVX_TEST_PROGRAM"

// runLoggingProgram logs before, while and after clients are open. In between it changes the log level and the global
// logger.
func runLoggingProgram(address string) {
	clk := clock.New()
	defer clk.Close()
	to := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	open := func(l *slog.Logger) *pd.Client {
		c, err := pd.Open(context.Background(), pd.Config{Endpoints: []string{address}, Clock: clk, Logger: l})
		if err != nil {
			panic(err)
		}
		return c
	}
	kept := log.L()
	log.Info("before")
	log.Debug("hidden")
	first := open(to)
	log.Info("with a client", zap.Int("n", 1))
	log.Debug("hidden")
	log.L().With(zap.Int("n", 2)).Error("with fields")
	derived := log.L().With(zap.Int("n", 3))
	second := open(slog.New(panickingHandler{}))
	log.SetLevel(zap.ErrorLevel)
	log.Info("hidden")
	log.SetLevel(zap.DebugLevel)
	log.Debug("at a lower level")
	first.Close()
	log.Debug("with one client left")
	second.Close()
	log.Debug("the level stays")
	derived.Info("derived")
	if log.L() != kept {
		panic("the initial logger was not restored")
	}

	// The application's own logger is not replaced, and receives the lines of PD's client library.
	var own bytes.Buffer
	logger, properties, err := log.InitLoggerWithWriteSyncer(&log.Config{Level: "info"}, syncer{&own}, syncer{&own})
	if err != nil {
		panic(err)
	}
	third := open(to)
	restore := log.ReplaceGlobals(logger, properties)
	fourth := open(to)
	third.Close()
	fourth.Close()
	if log.L() != logger || !bytes.Contains(own.Bytes(), []byte("[pd]")) {
		panic("the program's own logger was replaced")
	}
	restore()
	log.Info("restored")
	fifth := open(to)
	log.Info("once more")
	fifth.Close()
	fmt.Println("end")
}

// panickingHandler is a slog handler that panics on every record.
type panickingHandler struct{ slog.Handler }

// Enabled implements [slog.Handler].
func (panickingHandler) Enabled(context.Context, slog.Level) bool { return true }

// Handle implements [slog.Handler].
func (panickingHandler) Handle(context.Context, slog.Record) error { panic("broken") }

// syncer is a buffer with an empty Sync method.
type syncer struct{ *bytes.Buffer }

// Sync implements zapcore.WriteSyncer.
func (syncer) Sync() error { return nil }

// The application's log is the same with and without clients. The lines of PD's client library go to the client's
// logger.
func TestOnlyLibraryLogLinesAreRedirected(t *testing.T) {
	p := newFakePD(t)
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), programEnv+"="+p.address)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	require.NoError(t, cmd.Run(), "%s", &stderr)
	var got []string
	for _, line := range regexp.MustCompile(`(?m)^\[.*?\] \[(\w+)\] \[(\w+\.go):\d+\] (.*?)( \[stack.*)?$`).
		FindAllStringSubmatch(stdout.String(), -1) {
		got = append(got, line[1]+" "+line[2]+" "+line[3])
	}
	require.Equal(t, []string{
		`INFO log_test.go [before]`,
		`INFO log_test.go ["with a client"] [n=1]`,
		`ERROR log_test.go ["with fields"] [n=2]`,
		`DEBUG log_test.go ["at a lower level"]`,
		`DEBUG log_test.go ["with one client left"]`,
		`DEBUG log_test.go ["the level stays"]`,
		`INFO log_test.go [derived] [n=3]`,
		`INFO log_test.go [restored]`,
		`INFO log_test.go ["once more"]`,
	}, got, "%s", &stdout)
	require.Regexp(t, `level=INFO msg="\[pd\] init cluster id" cluster-id=4711`, stderr.String())
	require.NotContains(t, stderr.String(), "log_test")
}

// While PD is unreachable, each line of PD's client library is logged once every ten seconds to each logger.
func TestRepeatedLogLinesAreRateLimited(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		clk := clock.New()
		defer clk.Close()
		var logs [2]bytes.Buffer
		var clients []*pd.Client
		for i := range logs {
			c, err := pd.Open(t.Context(), pd.Config{
				Endpoints: []string{p.address}, Clock: clk, Logger: slog.New(slog.NewTextHandler(&logs[i], nil)),
			}.WithDial(n.dial))
			require.NoError(t, err)
			clients = append(clients, c)
		}
		delete(n.listeners, p.address)
		p.stop()
		for range 300 {
			r := &fixture{t: t, pd: p, clock: clk, client: clients[0]}
			require.Equal(t, ports.EventRefused, r.query(ports.Query{Kind: ports.QueryRegion}, 200*time.Millisecond).Kind)
			time.Sleep(200 * time.Millisecond) // in virtual time
		}
		for _, c := range clients {
			c.Close() // both first, since the library's lines go to the loggers of all clients
		}
		for i := range logs {
			lines := bytes.Count(logs[i].Bytes(), []byte("cannot update member"))
			require.Greater(t, lines, 3)
			require.Less(t, lines, 30, "%s", &logs[i])
		}
	})
}
