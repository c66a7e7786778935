package explore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// drawCall draws a read, a write or an exclusive lock.
func drawCall(t *rapid.T) Op {
	kind := rapid.SampledFrom([]OpKind{
		Get, Lock, Guard, Put, LockIfExists, CheckExistence, TryLock, Delete, BatchGet, PinPrimary, Touch,
	}).Draw(t, "kind")
	keys := []string{"a", "b", "ab"}
	if kind == Get {
		keys[2] = "c"
	}
	return kind.on(rapid.SampledFrom(keys).Draw(t, "keys"))
}

// drawStep draws a call, a statement, a shared lock, an advance, or a lock at a timestamp.
func drawStep(t *rapid.T) []Op {
	switch rapid.IntRange(0, 8).Draw(t, "step") {
	case 4, 5:
		ops := []Op{{Kind: BeginStatement}}
		for range rapid.IntRange(1, 3).Draw(t, "calls") {
			if rapid.IntRange(0, 3).Draw(t, "first run") == 3 {
				ops = append(ops, Op{Kind: FirstRun})
			}
			ops = append(ops, drawCall(t))
		}
		return append(ops, Op{Kind: rapid.SampledFrom([]OpKind{EndStatement, FailStatement}).Draw(t, "end")})
	case 6:
		keys := rapid.SampledFrom([]string{"a", "b", "c", "ab"}).Draw(t, "keys")
		return []Op{rapid.SampledFrom([]OpKind{Share, ShareValues}).Draw(t, "share").on(keys)}
	case 7:
		return []Op{{Kind: Advance}}
	case 8:
		return []Op{{Kind: Timestamp}, GuardAt.on(rapid.SampledFrom([]string{"a", "b", "ab"}).Draw(t, "keys"))}
	}
	return []Op{drawCall(t)}
}

// drawConfig draws a pessimistic transaction, another client, and at most one fault.
func drawConfig(t *rapid.T) Config {
	p := Program{
		Name: "drawn", Pessimistic: true, GoesOn: rapid.Bool().Draw(t, "goes on"), Fast: rapid.Bool().Draw(t, "fast"),
		Causal: rapid.Bool().Draw(t, "causal"),
	}
	for range rapid.IntRange(1, 4).Draw(t, "steps") {
		p.Ops = append(p.Ops, drawStep(t)...)
	}
	p.Ops = append(p.Ops, Write.on(rapid.SampledFrom([]string{"a", "b", "ab", ""}).Draw(t, "written")))
	other := rapid.SampledFrom([]Program{
		writer("a"), writer("b"), writer("abc"), deleter("a"), deleter("bc"), locker("a"), locker("b"),
		program("holder", Lock.on("b")), program("operator", Abort.on("a")),
	}).Draw(t, "other")
	c := inOneRegion("drawn", rapid.SampledFrom([]string{"", "a", "b", "abc"}).Draw(t, "stored"), p, other)
	if rapid.IntRange(0, 3).Draw(t, "regions") == 3 {
		c.bounds = nil
	}
	faults := rapid.SliceOfN(rapid.SampledFrom([]Fault{Lose, Duplicate, Cancel, Late, Forget, Expire}), 0, 1)
	return c.config(0, faults.Draw(t, "faults")...)
}

// Random programs violate no invariant in the states that a short search reaches.
func TestDrawnPrograms(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := drawConfig(t)
		c.Limit = 2_000
		requireNoViolation(t, c)
	})
}

// These programs fail although they run alone, in the ways that the manual states.
func TestConflictsThatNeedNoOtherTransaction(t *testing.T) {
	begin, fail := BeginStatement.on(""), FailStatement.on("")
	for _, p := range []Program{
		program("wrong entry, locked", Touch.on("a"), Advance.on(""), LockIfExists.on("a"), Write.on("a")),
		program("wrong entry, locked twice", Touch.on("a"), Advance.on(""), begin, LockIfExists.on("a"), Lock.on("a"), fail).
			goingOn(),
		serializable("wrong entry, validated", Touch.on("a"), Get.on("c"), LockIfExists.on("b"), Write.on("")),
		program("kept primary", begin, Lock.on("a"), fail, begin, Lock.on("a"), PinPrimary.on(""), fail, Write.on("a")),
	} {
		alone := inOneRegion(p.Name, "a", p)
		r := New(alone.config(0)).Run()
		require.Empty(t, r.Violation, p.Name)
		require.True(t, r.Exhausted, p.Name)
	}
}

// A deadlock ends when the statement's lock on a expires. Its read of a is then out of date, and must not be written
// back.
func TestStatementLosesALockInADeadlock(t *testing.T) {
	p := program("loses a", BeginStatement.on(""), Lock.on("a"), Lock.on("b"), FailStatement.on(""), Write.on("a"))
	rivals := inTwoRegions("", "", p, writer("ab").fast())
	r := New(rivals.config(0)).Run()
	require.Empty(t, r.Violation)
	require.True(t, r.Exhausted)
}

func requireNoViolation(t *rapid.T, c Config) {
	if violation := New(c).Run().Violation; violation != "" {
		var text strings.Builder
		for _, p := range c.Clients {
			fmt.Fprintf(&text, "%+v\n", p)
		}
		t.Fatalf("%s\nstored: %v\n%s%s", violation, c.Stored, &text, New(c).Shortest(100_000))
	}
}
