package app

import (
	"context"
	"io"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// An unknown outcome and an internal error each dump the most recent events, without keys.
func TestFlightRecorderDumpsOnUnknownOutcome(t *testing.T) {
	var dumps []string
	dump := func(r io.Reader) {
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		dumps = append(dumps, string(text))
	}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("secret"), b("hidden")))
		c.on(ports.VerbCommit, requestLost)
		_, err := tx.Commit(t.Context())
		require.Equal(t, Unknown, OutcomeOf(err))
		require.Len(t, dumps, 1)
		lines := strings.Split(strings.TrimSpace(dumps[0]), "\n")
		require.Len(t, lines, 5, "the last ones")
		require.Contains(t, dumps[0], "request Commit store=1 region=2 txn=")
		require.Contains(t, lines[4], "0.000000s ago: commit unknown: tikvx: commit: unavailable")
		c.on(ports.VerbCommit, served)
		db.hooks.OnBroken(t.Context(), &drive.BrokenError{Machine: "a machine"})
		require.Contains(t, dumps[1], "internal error: a machine")

		text, err := io.ReadAll(db.FlightRecord())
		require.NoError(t, err)
		require.Len(t, strings.Split(strings.TrimSpace(string(text)), "\n"), 5)
		require.NotContains(t, dumps[0]+dumps[1]+string(text), "secret")
	}, WithFlightRecorder(5, dump), WithDefaultTimeout(time.Second))

	_, err := New(newCluster(t).ports(), WithFlightRecorder(0, nil))
	require.ErrorIs(t, err, ErrMisuse)
	db, err := New(newCluster(t).ports())
	require.NoError(t, err)
	text, err := io.ReadAll(db.FlightRecord())
	require.NoError(t, err)
	require.Empty(t, text)
	require.NoError(t, db.Close(context.Background()))
}

// A failing store makes many outcomes unknown at once. The number of dumps must not grow with the number of commits.
func TestFlightRecorderSharesDumps(t *testing.T) {
	const commits = 50
	synctest.Test(t, func(t *testing.T) {
		dumps, free := make(chan string, commits), make(chan struct{})
		c := newCluster(t)
		db := c.open(t, WithDefaultTimeout(time.Second), WithFlightRecorder(10_000, func(r io.Reader) {
			text, _ := io.ReadAll(r)
			dumps <- string(text)
			<-free
		}))
		c.on(ports.VerbCommit, requestLost)
		var calls sync.WaitGroup
		for i := range commits {
			tx := begin(t, db)
			require.NoError(t, tx.Put([]byte{'k', byte(i)}, b("v")))
			calls.Go(func() { _, _ = tx.Commit(t.Context()) })
		}
		advanceTime(2 * time.Second)
		c.setBehaviorForAll(served)
		close(free)
		calls.Wait()
		require.Equal(t, 2, len(dumps), "one for the first commit, one for those that have ended during it")
		<-dumps
		require.Equal(t, commits, strings.Count(<-dumps, "commit unknown"))
	})
}

// The store hangs on the Commit request. The flight recorder's dump must name that request.
func TestRecorderNamesUnansweredRequest(t *testing.T) {
	dump := ""
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbCommit, hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := db.Update(ctx, func(_ context.Context, tx *Txn) error { return tx.Put(b("k"), b("v")) })
		require.Equal(t, Unknown, OutcomeOf(err))
		c.setBehaviorForAll(served)
		require.Contains(t, dump, "request Commit")
	}, WithFlightRecorder(100, func(r io.Reader) {
		text, _ := io.ReadAll(r)
		dump += string(text)
	}))
}

func TestHugeFlightRecorderIsRejected(t *testing.T) {
	require.NotPanics(t, func() {
		_, err := New(newCluster(t).ports(), WithFlightRecorder(math.MaxInt, nil))
		require.ErrorIs(t, err, ErrMisuse)
	})
}
