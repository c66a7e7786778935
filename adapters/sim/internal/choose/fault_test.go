package choose

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The manual or the comment of sim.Fault lists each class of fault.go, in order, with its name, its constant and what
// it affects.
func TestManualListsEveryFaultClass(t *testing.T) {
	source, err := os.ReadFile("fault.go")
	require.NoError(t, err)
	constants := regexp.MustCompile(`(?m)^\t(Fault\w+)`).FindAllSubmatch(source, -1)
	require.Len(t, constants, NumFaults)
	want := map[string][]string{}
	guide, err := os.ReadFile("../../../../docs/testing.md")
	require.NoError(t, err)
	for f := range numFaults {
		if AppFaults.Has(f) {
			require.Contains(t, string(guide), fmt.Sprintf("| `%s` | `%s` | ", f, constants[f][1]))
			continue
		}
		strikes := "Message"
		if Disturbances.Has(f) {
			strikes = "Cluster"
		}
		want[strikes] = append(want[strikes], fmt.Sprintf("- %s ([%s]): ", f, constants[f][1]))
	}

	aliases, err := os.ReadFile("../../choosers.go")
	require.NoError(t, err)
	for strikes, items := range want {
		_, section, _ := strings.Cut(string(aliases), "\n// # "+strikes+" faults")
		section, _, _ = strings.Cut(section, "\n// # ")
		require.Equal(t, items, regexp.MustCompile(`- \S+ \(\[\w+\]\): `).FindAllString(section, -1))
	}
}
