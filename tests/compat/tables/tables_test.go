// Package tables checks that the command's dependencies do not break a program that uses only the library.
package tables

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

const program = `package user

import (
	_ "github.com/olekukonko/tablewriter"
	_ "github.com/tikvx/tikvx/app/tuple"
)
`

const module = `module user

go 1.27

require (
	github.com/olekukonko/tablewriter v1.1.2
	github.com/tikvx/tikvx v0.0.0
)

replace github.com/tikvx/tikvx => `

// tablewriter does not compile with the version of uax29 that newer versions of the line editor require.
// Written against eccb49a5.
func TestProgramWithTablewriterCompiles(t *testing.T) {
	checkout, err := filepath.Abs("../../..")
	require.NoError(t, err)
	sums, err := os.ReadFile(filepath.Join(checkout, "go.sum"))
	require.NoError(t, err)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"user.go": program, "go.sum": string(sums), "go.mod": module + strconv.Quote(checkout) + "\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	out, err := exec.CommandContext(t.Context(), "go", "-C", dir, "build", "-mod=mod", ".").CombinedOutput()
	require.NoError(t, err, "%s", out)
}
