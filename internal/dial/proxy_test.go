package dial_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/internal/dial"
)

// childEnv is set in the environment of the process that TestProxy starts: a process reads the proxy's address from
// the environment only once.
const childEnv = "TIKVX_TEST_BEHIND_PROXY"

// TestProxy: if a connection through HTTPS_PROXY fails, the reason contains the proxy's address, but not its password.
func TestProxy(t *testing.T) {
	const address = "pd.invalid:2379"
	if os.Getenv(childEnv) != "" {
		useTestResolver(t)
		fmt.Println("reason:", dial.Reason(address, call(t, address, dial.Security{})))
		_, err := pd.Open(t.Context(), pd.Config{Endpoints: []string{address}, Clock: clock.New()})
		fmt.Println("open:", err)
		os.Exit(0) // skip the cleanup that restores the resolver, which connections may still be using
	}
	requests := make(chan string, 100)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Method + " " + r.RequestURI
		http.Error(w, "refused", http.StatusForbidden)
	}))
	defer proxy.Close()
	proxyAddress := strings.TrimPrefix(proxy.URL, "http://")

	child := exec.Command(os.Args[0], "-test.run=^TestProxy$", "-test.v")
	child.Env = append(os.Environ(), childEnv+"=1", "HTTPS_PROXY=http://user:secret@"+proxyAddress, "NO_PROXY=")
	out, err := child.CombinedOutput()
	require.NoError(t, err, string(out))
	reason := "through the proxy " + proxyAddress + " (HTTPS_PROXY): the proxy responds with HTTP/1.1 403 Forbidden\n"
	require.Contains(t, string(out), "reason: "+reason)
	require.Contains(t, string(out), "open: PD endpoint "+address+": "+reason)
	require.NotContains(t, string(out), "secret")
	require.Equal(t, "CONNECT "+address, <-requests)
}
