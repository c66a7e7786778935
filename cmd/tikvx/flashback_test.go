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

// timestamp returns a new timestamp from the cluster's PD.
func (u cli) timestamp() tikvx.Timestamp {
	u.t.Helper()
	db, err := tikvx.Open(u.t.Context(), []string{u.pd})
	require.NoError(u.t, err)
	ts, err := db.Timestamp(u.t.Context())
	require.NoError(u.t, errors.Join(err, db.Close(u.t.Context())))
	return ts
}

func TestFlashbackRestoresOldValues(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a", "old")
	to := u.timestamp()
	u.expect("", "put", "a", "new")
	u.expect("", "put", "b", "new")
	file := filepath.Join(t.TempDir(), "job.json")
	u.expect(`{"done":true,"regions":1}`+"\n",
		"flashback", "--at", fmt.Sprint(uint64(to)), "--prefix", "a", "--job", file, "--yes", "--json")
	u.expect("a\told\nb\tnew\n", "scan")
	u.expect("", "put", "a", "newer")
	status, _, stderr := call(t, "flashback", "--job", file, "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "the flashback has ended")
	u.expect("", "flashback", "--job", file, "--end")
	u.expect("a\tnewer\nb\tnew\n", "scan")
	missing := file + "2"
	for want, args := range map[string][]string{
		"--job is missing": {"--at", "7"}, "--at is missing": {"--job", missing, "--all"},
		`job.json2" does not exist`: {"--job", missing},
		"no range is named":         {"--job", missing, "--at", "7"},
		"does not exist":            {"--job", missing, "--end"},
		"cannot be used with --job": {"--cancel", "7", "--job", file},
	} {
		status, _, stderr := call(t, append(append([]string{"flashback"}, args...), "--pd", u.pd)...)
		require.Equal(t, 2, status)
		require.Contains(t, stderr, want)
	}
}

// startUnfinishedFlashback starts a flashback of a prefix, and interrupts it after it has locked its range. At
// the flashback's timestamp the prefix is a key with the value "old".
func startUnfinishedFlashback(u cli, prefix string) (file string, job tikvx.FlashbackJob) {
	t := u.t
	t.Helper()
	u.expect("", "put", prefix, "old")
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	to, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	u.expect("", "put", prefix, "new")
	file = filepath.Join(t.TempDir(), "job.json")
	died := errors.New("the process has died")
	keys := tikvx.PrefixRange([]byte(prefix))
	_, err = db.Admin().Flashback(t.Context(), keys, to, func(j tikvx.FlashbackJob) error {
		if j.CommitTS != 0 {
			return died
		}
		return storeJob(file, &job)(j)
	})
	require.ErrorIs(t, err, died)
	require.NoError(t, db.Close(t.Context()))
	return file, job
}

// A stored job is not resumed if the flags specify a different range.
func TestFlashbackRejectsAnotherRange(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	file, _ := startUnfinishedFlashback(u, "a")
	requireRejected := func(args ...string) {
		status, _, stderr := call(t, append(args, "--job", file, "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, "%q", args)
		require.Contains(t, stderr, "--job: the file belongs to a flashback of the keys from a to before b")
	}
	requireRejected("flashback", "--prefix", "b")
	requireRejected("flashback", "--prefix", "a1")
	requireRejected("flashback", "--all")
	u.expect("", "flashback", "--job", file, "--prefix", "a")
	u.expect("a\told\n", "scan")
	requireRejected("flashback", "--end", "--prefix", "b")
}

// "barriers delete" warns that a flashback needs its GC barrier. After the deletion, resuming the flashback fails with
// a hint to cancel it.
func TestDeletingFlashbackBarrierWarns(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	file, job := startUnfinishedFlashback(u, "a")
	_, out, _ := call(t, "barriers", "--pd", u.pd)
	name := regexp.MustCompile(`flashback-(\d+)\S*`).FindStringSubmatch(out)
	require.Equal(t, fmt.Sprint(uint64(job.StartTS)), name[1], "the first number is that of the flashback")

	status, _, stderr := callWith(t, "yes\n", "barriers", "delete", name[0], "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `needs this barrier to finish.*flashback --job.*\n.*type yes`, stderr)
	status, _, stderr = call(t, "flashback", "--job", file, "--pd", u.pd)
	require.Equal(t, statusFailed, status)
	require.Contains(t, stderr, "if its barrier was deleted or has expired, see flashback --cancel")
	u.expect("", "flashback", "--cancel", name[1], "--all", "--yes")
	u.expect("a\tnew\n", "scan")
}
