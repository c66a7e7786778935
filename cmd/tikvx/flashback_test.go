package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

func TestFlashbackCommand(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	u.sees("", "put", "a", "old")
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	to, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	require.NoError(t, db.Close(t.Context()))
	u.sees("", "put", "a", "new")
	u.sees("", "put", "b", "new")
	file := filepath.Join(t.TempDir(), "job.json")
	u.sees(`{"done":true,"regions":1}`+"\n",
		"flashback", "--at", fmt.Sprint(uint64(to)), "--prefix", "a", "--job", file, "--yes", "--json")
	u.sees("a\told\nb\tnew\n", "scan")
	u.sees("", "put", "a", "newer")
	status, _, problems := call(t, "flashback", "--job", file, "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, problems, "the flashback has ended")
	u.sees("", "flashback", "--job", file, "--end")
	u.sees("a\tnewer\nb\tnew\n", "scan")
	missing := file + "2"
	for want, args := range map[string][]string{
		"--job is missing": {"--at", "7"}, "--at is missing": {"--job", missing, "--all"},
		`job.json2" does not exist`: {"--job", missing},
		"no range is named":         {"--job", missing, "--at", "7"},
		"does not exist":            {"--job", missing, "--end"},
		"without --job":             {"--cancel", "7", "--job", file},
	} {
		status, _, problems := call(t, append(append([]string{"flashback"}, args...), "--pd", u.pd)...)
		require.Equal(t, 2, status)
		require.Contains(t, problems, want)
	}
}

// unfinished leaves a flashback of the keys with the prefix "a" that has closed its range. The key a was "old" then.
func unfinished(u user) (file string, job tikvx.FlashbackJob) {
	t := u.t
	t.Helper()
	u.sees("", "put", "a", "old")
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	to, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	u.sees("", "put", "a", "new")
	file = filepath.Join(t.TempDir(), "job.json")
	died := errors.New("the process has died")
	_, err = db.Admin().Flashback(t.Context(), tikvx.PrefixRange([]byte("a")), to, func(j tikvx.FlashbackJob) error {
		if j.CommitTS != 0 {
			return died
		}
		return storeJob(file, &job)(j)
	})
	require.ErrorIs(t, err, died)
	require.NoError(t, db.Close(t.Context()))
	return file, job
}

// TestFlashbackOfAnotherRange: the job in a file is not run for a command line that names other keys.
func TestFlashbackOfAnotherRange(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	file, _ := unfinished(u)
	refused := func(args ...string) {
		status, _, problems := call(t, append(args, "--job", file, "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, "%q", args)
		require.Contains(t, problems, "--job: the file has the flashback of the keys from a to before b")
	}
	refused("flashback", "--prefix", "b")
	refused("flashback", "--prefix", "a1")
	refused("flashback", "--all")
	u.sees("", "flashback", "--job", file, "--prefix", "a")
	u.sees("a\told\n", "scan")
	refused("flashback", "--end", "--prefix", "b")
}

// TestBarrierOfFlashback: the question says what is lost with the barrier, and afterwards the error says what is left.
func TestBarrierOfFlashback(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	file, job := unfinished(u)
	_, out, _ := call(t, "barriers", "--pd", u.pd)
	name := regexp.MustCompile(`flashback-(\d+)\S*`).FindStringSubmatch(out)
	require.Equal(t, fmt.Sprint(uint64(job.StartTS)), name[1], "the first number is that of the flashback")

	status, _, problems := callWith(t, "yes\n", "barriers", "delete", name[0], "--pd", u.pd)
	require.Zero(t, status, problems)
	require.Regexp(t, `cannot be finished without it.*flashback --job.*\n.*type yes`, problems)
	status, _, problems = call(t, "flashback", "--job", file, "--pd", u.pd)
	require.Equal(t, statusFailed, status)
	require.Contains(t, problems, "if its barrier was deleted or has expired, see flashback --cancel")
	u.sees("", "flashback", "--cancel", name[1], "--all", "--yes")
	u.sees("a\tnew\n", "scan")
}
