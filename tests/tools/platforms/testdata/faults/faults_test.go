package faults_test

import "testing"

func TestWide(t *testing.T) {
	// This constant does not fit into a 32-bit int either.
	const wide int = 1 << 41
	t.Log(wide)
}
