package query_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The code in the package's comment is that of an example, which is compiled and run.
func TestCodeOfThePackageCommentIsInAnExample(t *testing.T) {
	t.Parallel()
	comment, err := os.ReadFile("doc.go")
	require.NoError(t, err)
	example, err := os.ReadFile("example_coprocess_test.go")
	require.NoError(t, err)
	blocks := regexp.MustCompile(`(?m)(?:^//\t.*\n)+`).FindAllString(string(comment), -1)
	require.NotEmpty(t, blocks)
	for _, block := range blocks {
		require.Contains(t, string(example), strings.ReplaceAll("\n"+block, "\n//\t", "\n"))
	}
}
