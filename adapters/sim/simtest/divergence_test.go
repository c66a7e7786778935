package simtest

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

func TestDivergenceShowsTheValueThatDiffers(t *testing.T) {
	runs := 0
	r := newTestSession(t, &fakeReporter{}, messages, settings{seeds: 1, check: true}, "", func(w *World, db *app.Client) {
		runs++
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
			return tx.Put([]byte("k"), []byte(strconv.Itoa(runs)))
		}))
		time.Sleep(time.Duration(runs) * time.Second) // the hash omits values
	}).search()
	require.NotNil(t, r)
	require.Regexp(t, `first run: .* → TiKV: .* k=1\n  second run: .* → TiKV: .* k=2$`, r.Failures[0].Text)
}

func TestFirstDifferenceOfMessages(t *testing.T) {
	logOf := func(writes ...string) *sentLog {
		l := &sentLog{}
		for _, data := range writes {
			l.addWrite(time.Second, "a", "b", []byte(data))
		}
		return l
	}
	require.Empty(t, logOf("x").firstDifference(logOf("x")))
	require.Contains(t, logOf("x").firstDifference(logOf("x", "y\n")), "none\n  second run: t=1s a → b: y\\n")
	require.Contains(t, logOf("xy").firstDifference(logOf("x")), "b: xy\n")

	padding := strings.Repeat("-", 1000)
	text := logOf(padding + "1" + padding).firstDifference(logOf(padding + "2" + padding))
	require.Regexp(t, `…-{60}1-{59}…\n.*…-{60}2-{59}…$`, text)
}
