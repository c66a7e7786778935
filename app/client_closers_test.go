package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClosersCallEachRegisteredFunctionOnceInOrder(t *testing.T) {
	var c closers
	var called []string
	add := func(name string) func() { return c.add(func() { called = append(called, name) }) }
	removeFirst := add("first")
	add("removed")()
	add("second")
	require.Empty(t, called)

	c.run()
	require.Equal(t, []string{"first", "second"}, called)
	removeFirst()
	add("late")()
	c.run()
	require.Equal(t, []string{"first", "second", "late"}, called)
}
