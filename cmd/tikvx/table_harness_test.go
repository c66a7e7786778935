package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type person struct {
	ID, Email, Name, City string
	Year                  int16    `json:",omitempty"`
	Tags                  []string `json:",omitempty"`
}

type login struct {
	ID      int
	User    string
	Expires time.Time
}

var (
	personSpace = tuple.New("people")
	personIDs   = tuple.Of1[string](personSpace.Sub("id"))
	emails      = tuple.Of1[string](personSpace.Sub("email"))
	cities      = tuple.Of2[string, string](personSpace.Sub("city"))
	years       = tuple.Of1[int16](personSpace.Sub("year"))
	people      = definePeople[person](table.On(years, "Year").Later())

	loginSpace = tuple.New("session")
	loginIDs   = tuple.Of1[int](loginSpace.Sub("id"))
	logins     = table.Define[login](loginSpace, table.ID(loginIDs, "ID"),
		table.ExpiresAt(loginSpace.Sub("expiry"), "Expires"))
)

func definePeople[R any](more ...table.Part) *table.Table[R] {
	return table.Define[R](personSpace, table.ID(personIDs, "ID"),
		append(more, table.UniqueOn(emails, "Email").OmitZero(), table.On(cities, "City", "Name"))...)
}

// operator has the commands and a client of one cluster.
type operator struct {
	cli
	cluster *serve.Cluster
	db      *tikvx.Client
}

// newOperator returns a cluster with three people.
func newOperator(t *testing.T, cfg sim.Config) operator {
	c := servedCluster(t, cfg)
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	o := operator{steppedCLI(t, c), c, db}
	require.NoError(t, store(o, people, person{"a", "a@x", "Ada", "Oslo", 1990, []string{"admin"}},
		person{"b", "b@x", "Bob", "Oslo", -5, nil}, person{"c", "", "Cy", "Rome", 2000, nil}))
	return o
}

func store[R any](o operator, to *table.Table[R], records ...R) error {
	return o.db.Update(o.t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		return to.Put(ctx, tx, records...)
	})
}

// try runs a line whose words may have single quotes. It returns the status, the output and the messages.
func (o operator) try(input, line string) string {
	var words []string
	for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(line, -1) {
		words = append(words, strings.Trim(word, "'"))
	}
	status, out, stderr := o.call(input, append([]string{"--pd", o.pd}, words...)...)
	return fmt.Sprint(status, " ", regexp.MustCompile("  +").ReplaceAllString(out, " | "), stderr)
}

// match runs lines, each of which is followed by a pattern of its result.
func (o operator) match(linesAndResults ...string) {
	o.t.Helper()
	for i := 0; i < len(linesAndResults); i += 2 {
		require.Regexp(o.t, "(?s)^"+linesAndResults[i+1], o.try("", linesAndResults[i]), linesAndResults[i])
	}
}

// refuses is like match, and requires that the lines change nothing.
func (o operator) refuses(linesAndResults ...string) {
	o.t.Helper()
	before := o.data(tikvx.KeyRange{})
	o.match(linesAndResults...)
	require.Equal(o.t, before, o.data(tikvx.KeyRange{}))
}

func (o operator) snapshot() *tikvx.Snapshot {
	s, err := o.db.Snapshot(o.t.Context())
	require.NoError(o.t, err)
	return s
}

func (o operator) data(r tikvx.KeyRange) map[string]string {
	data := map[string]string{}
	for kv, err := range o.snapshot().Scan(o.t.Context(), tikvx.Within(r)) {
		require.NoError(o.t, err)
		data[tuple.Format(kv.Key)] = string(kv.Value)
	}
	return data
}

// file writes a temporary file, and returns its path.
func (o operator) file(text string) string {
	path := filepath.Join(o.t.TempDir(), "input")
	require.NoError(o.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
