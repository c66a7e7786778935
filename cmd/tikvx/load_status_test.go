package main

import (
	"errors"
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

func TestAdviceAfterPartialLoadCanSucceed(t *testing.T) {
	t.Parallel()
	for advice, cause := range map[string]error{
		`values may be wrong \(.*intact copy with --replace`: &dump.FormatError{Err: dump.ErrChecksum},
		`on purpose, add --edited\)$`:                        &dump.FormatError{Err: dump.ErrChecksum},
		`may be wrong \(.*damaged input wrote`:               &dump.FormatError{Err: errors.New("no JSON")},
		`were written \(.*load a complete dump`:              &dump.FormatError{Err: dump.ErrIncomplete},
		`max-key-size.*\(.*remove the cause`:                 &tikvx.Error{Code: tikvx.ErrTooLarge, Op: "commit"},
		`--overwrite.*\(.*remove the cause`:                  &dump.NotEmptyError{},
		`were written \(.*run the command again`:             &tikvx.Error{Code: tikvx.ErrUnavailable, Op: "commit"},
	} {
		require.Regexp(t, advice, explain(explainLoad(&dump.LoadError{Written: 2, Err: cause}), "tikvx load"))
	}
}
