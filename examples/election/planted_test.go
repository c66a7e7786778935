package election

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// search runs the search for the planted bug in a subprocess, because the search fails its test. It returns the output
// and the directory of the transcripts.
func search(t *testing.T, args ...string) (out, transcripts string) {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, append([]string{"-test.v", "-planted"}, args...)...)
	cmd.Dir = t.TempDir()
	pictures := t.TempDir()
	cmd.Env = append(os.Environ(), "TMPDIR="+pictures, "TMP="+pictures)
	text, _ := cmd.CombinedOutput() // the output shows the result
	return string(text), filepath.Join(cmd.Dir, "testdata", "sim", "TestOneLeader")
}

func TestWriteSkewIsFoundHoweverFarApartTheCandidatesStart(t *testing.T) {
	out, transcripts := search(t, "-test.run=^TestOneLeader$")
	pictures := regexp.MustCompile(`picture: +(.*\.html)`).FindAllStringSubmatch(out, -1)
	require.Len(t, pictures, 3, out)
	for i, apart := range []string{"0s", "20ms", "200ms"} {
		require.Contains(t, out, "--- FAIL: TestOneLeader/"+apart)
		picture, err := os.ReadFile(pictures[i][1])
		require.NoError(t, err)
		require.Contains(t, string(picture), `"text":"changed what it had read: \"claim/bob\" absent in a scan`)
	}
	transcript, err := os.ReadFile(filepath.Join(transcripts, "200ms.log"))
	require.NoError(t, err)
	page, err := os.ReadFile("../../docs/modelchecking.md")
	require.NoError(t, err)
	failure, _, _ := strings.Cut(string(transcript), "#\n")
	require.Contains(t, string(page), "```\n"+failure+"```", "the page shows another transcript")
}

// Without reorderings, late candidates overlap only if a commit request is lost. Both then name the same leader, but
// the stores commit two claims.
func TestWriteSkewOfLateCandidatesNeedsAFaultWithoutReorderings(t *testing.T) {
	out, _ := search(t, "-test.run=^TestOneLeader$/^200ms$", "-reorderings=0")
	require.Contains(t, out, "no serial order")
	require.Contains(t, out, `writes "claim/ada"="ada"; committed, reported as unknown`)
}

func TestSerializableCuresTheWriteSkew(t *testing.T) {
	out, _ := search(t, "-test.run=^TestOneLeader$", "-serializable")
	require.Contains(t, out, "--- PASS: TestOneLeader (")
}
