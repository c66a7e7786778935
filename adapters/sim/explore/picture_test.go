package explore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	diagram "github.com/tikvx/tikvx/adapters/sim/view"
)

func pictureOf(t *testing.T, bug string) *diagram.Picture {
	text, err := os.ReadFile(filepath.Join("testdata", strings.ReplaceAll(bug, " ", "-")+".txt"))
	require.NoError(t, err)
	b := bugs[bug]
	p, err := b.open().Picture(string(text))
	require.NoError(t, err)
	return p
}

func TestPictureSendsEachRequestFirstAndEndsWithTheViolation(t *testing.T) {
	for name, b := range bugs {
		p := pictureOf(t, name)
		sent := map[string]bool{}
		for _, e := range p.Events {
			if e.Kind == diagram.Arrive || e.Kind == diagram.Reply || e.Kind == diagram.Lost {
				require.True(t, sent[e.Request], "%s: %+v", name, e)
			}
			sent[e.Request] = e.Request != ""
		}
		last := p.Events[len(p.Events)-1]
		require.Equal(t, diagram.Failure, last.Kind, name)
		require.Contains(t, last.Text, b.want, name)
	}
	_, err := New(config(0, 0)).Picture("c1 flies")
	require.ErrorContains(t, err, "c1 flies")
}

func TestPictureShowsTheLostReplyAndTheWrongOutcome(t *testing.T) {
	var txns diagram.Transactions
	var lines []string
	for _, e := range pictureOf(t, "lost is taken for unsent").Events {
		txns.Record(e)
		lines = append(lines, e.String())
	}
	require.Contains(t, strings.Join(lines, "\n"), `!! reply-lost: c1's Commit "a" to s1`)
	require.Contains(t, txns.List()[0].String(), "; committed, reported as aborted")
}
