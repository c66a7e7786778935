package guide

import (
	"go/ast"
	"go/parser"
	"go/token"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
)

// errorCodes returns all error codes by name. Their constants count from 1, in the order of declaration.
func errorCodes(t *testing.T) map[string]tikvx.Code {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../../app/errors.go", nil, 0)
	require.NoError(t, err)
	codes := map[string]tikvx.Code{}
	ast.Inspect(file, func(n ast.Node) bool {
		if spec, ok := n.(*ast.ValueSpec); ok && strings.HasPrefix(spec.Names[0].Name, "Err") {
			codes[spec.Names[0].Name] = tikvx.Code(len(codes) + 1)
		}
		return true
	})
	invalid := tikvx.Code(math.MaxUint8).Error()
	require.NotEqual(t, invalid, tikvx.Code(len(codes)).Error())
	require.Equal(t, invalid, tikvx.Code(len(codes)+1).Error(), "a code is declared in another file")
	return codes
}

// The guide's table has one complete row for each error code, and agrees with Retryable.
func TestPagesListEveryErrorCode(t *testing.T) {
	guide, err := os.ReadFile("../../docs/errors.md")
	require.NoError(t, err)
	row := regexp.MustCompile("(?m)^\\| `(Err\\w+)` \\| [^|]+ \\| (?:no|maybe) \\| (yes|no) \\| [^|]+ \\|\r?$")
	codes := errorCodes(t)
	for _, m := range row.FindAllStringSubmatch(string(guide), -1) {
		require.Contains(t, codes, m[1], "no such code, or a second row")
		retryable := tikvx.Retryable(&tikvx.Error{Code: codes[m[1]], Outcome: tikvx.Aborted})
		require.Equal(t, retryable, m[2] == "yes", m[1])
		delete(codes, m[1])
	}
	require.Empty(t, codes, "codes without a row in docs/errors.md")
}
