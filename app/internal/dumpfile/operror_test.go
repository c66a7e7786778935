package dumpfile

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWithOpNamesLibraryAndOperationOnce(t *testing.T) {
	for text, want := range map[string]string{
		"tikvx: backup: cancelled":               "cancelled",
		"comparing: tikvx: backup: cancelled":    "comparing: cancelled",
		"tikvx: dump: the GC barrier was lost":   "dump: the GC barrier was lost",
		"open /backups/tikvx: permission denied": "open /backups/tikvx: permission denied",
	} {
		cause := errors.New(text)
		require.EqualError(t, WithOp("backup", cause), "tikvx: backup: "+want)
		require.Same(t, cause, errors.Unwrap(WithOp("backup", cause)))
	}
}
