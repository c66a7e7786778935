package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
)

func TestAdviceForProgramsOfTikvxIsReplaced(t *testing.T) {
	for text, want := range map[string]string{
		"a TiDB collects garbage in this cluster; see BesideTiDB":       "a TiDB collects garbage in this cluster",
		"it has closed the range: see ResumeFlashback, or another call": "it has closed the range",
		"open the client with WithKeyspace":                             "open the client with WithAPIVersion(V2)",

		"(the default timeout is 40s; set WithDefaultTimeout or a context deadline)": "(the default timeout is 40s)",
	} {
		e := &tikvx.Error{Code: tikvx.ErrRejected, Op: "call", Outcome: tikvx.Aborted, Text: text}
		err := Error(t.Context(), e)
		require.ErrorIs(t, err, tikvx.ErrRejected)
		e.Text = want
		require.EqualError(t, err, e.Error())
	}
}
