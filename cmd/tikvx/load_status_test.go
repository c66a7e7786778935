package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/dump"
)

func TestExitStatusOfFailedLoadSaysWhetherKeysWereWritten(t *testing.T) {
	t.Parallel()
	for remedy, cause := range map[string]error{
		"is incomplete": &dump.FormatError{Err: dump.ErrIncomplete},
		"--max-pair":    &dump.FormatError{Err: tikvx.ErrTooLarge},
		"--overwrite":   &dump.NotEmptyError{},
		"commit":        &tikvx.Error{Code: tikvx.ErrTooLarge, Op: "commit", Outcome: tikvx.Aborted},
	} {
		for written, status := range []int{statusUsage, statusUnknown} {
			err := explainLoad(&dump.LoadError{Written: int64(written), Err: cause})
			require.Equal(t, status, statusOf(err), "%v", err)
			require.ErrorContains(t, err, remedy)
		}
	}
}
