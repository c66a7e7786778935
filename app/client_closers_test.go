package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClosersCallEachRegisteredFunctionOnce(t *testing.T) {
	var c closers
	var called []string
	add := func(name string) func() { return c.add(func() { called = append(called, name) }) }
	removeKept := add("kept")
	add("removed")()
	require.Empty(t, called)

	c.run()
	require.Equal(t, []string{"kept"}, called)
	removeKept()
	add("late")()
	c.run()
	require.Equal(t, []string{"kept", "late"}, called)
}
