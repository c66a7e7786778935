package ports_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestFeaturesFollowTheVersion(t *testing.T) {
	for version, want := range map[string]struct{ lacksShared, mayLackShared, lacksDetection bool }{
		"": {}, "None": {}, "9.0": {}, "9.0.0-beta.2": {}, "v9.0.0+build": {}, "26.3.1": {},
		"9.0.0-beta.1":           {true, true, true},
		"8.5.7":                  {false, true, true},
		"8.5.6-20260812-784eac0": {false, true, true},
		"8.5.5":                  {true, true, true},
	} {
		s := &ports.Store{Version: version}
		require.Equal(t, want.lacksShared, ports.StoreLacks(s, ports.FeatureSharedLocks), version)
		require.Equal(t, want.lacksShared, ports.FirstMissing(s, ports.FeatureSharedLocks) != "", version)
		require.Equal(t, want.mayLackShared, ports.StoreMayLack(s, ports.FeatureSharedLocks), version)
		require.Equal(t, want.lacksDetection, ports.StoreLacks(s, ports.FeatureSharedLockDeadlocks), version)
		require.Equal(t, want.lacksDetection, len(ports.MissingFeatures(s)) > 0, version)
		require.Zero(t, testing.AllocsPerRun(1, func() { ports.StoreMayLack(s, ports.FeatureSharedLocks) }), version)
	}
}

// TiKV 8.5 reports a missing lock as a text, and later versions in a field.
func TestMissingLockIsFoundInBothForms(t *testing.T) {
	text := func(key string) ports.KeyError {
		return ports.KeyError{Kind: ports.KeyRetryable, Text: "Error(Txn(Error(Mvcc(Error(TxnLockNotFound { " +
			"start_ts: TimeStamp(1), commit_ts: TimeStamp(2), key: " + key}
	}
	for _, c := range []struct {
		err     ports.KeyError
		key     string
		missing bool
	}{
		{ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: []byte("a")}, "a", true},
		{text("[97, 0, 255] })))))"), "a\x00\xff", true},
		{text("[97, 256] })))))"), "", true},
		{text("[97, 9"), "", true},
		{text("? })))))"), "", true},
		{ports.KeyError{Kind: ports.KeyRetryable, Text: "Error(Mvcc(WriteConflict { key: [97] }))"}, "", false},
		{ports.KeyError{Kind: ports.KeyAbort, Text: text("[97] })))))").Text}, "", false},
	} {
		key, missing := c.err.MissingLock()
		require.Equal(t, c.key, string(key), c.err.Text)
		require.Equal(t, c.missing, missing, c.err.Text)
	}
}
