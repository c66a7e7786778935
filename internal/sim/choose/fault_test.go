package choose

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The manual's table has a row for each class of fault.go, in order, with its name, its constant and what it affects.
func TestManualListsEveryFaultClass(t *testing.T) {
	source, err := os.ReadFile("fault.go")
	require.NoError(t, err)
	constants := regexp.MustCompile(`(?m)^\t(Fault\w+)`).FindAllSubmatch(source, -1)
	require.Len(t, constants, NumFaults)
	var want []string
	guide, err := os.ReadFile("../../../docs/simulation.md")
	require.NoError(t, err)
	for f := range numFaults {
		if AppFaults.Has(f) {
			require.Contains(t, string(guide), fmt.Sprintf("| `%s` | `%s` | ", f, constants[f][1]))
			continue
		}
		strikes := "message"
		if Disturbances.Has(f) {
			strikes = "cluster"
		}
		want = append(want, fmt.Sprintf("| `%s` | `%s` | %s | ", f, constants[f][1], strikes))
	}

	page, err := os.ReadFile("../../../docs/reference/serve.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Fault classes")
	section, _, _ = strings.Cut(section, "\n## ")
	require.Equal(t, want, regexp.MustCompile("(?m)^\\| `([^|]+\\| ){3}").FindAllString(section, -1))
}
