package faults_test

import "testing"

func TestWide(t *testing.T) {
	// Nor does this fit.
	const wide int = 1 << 41
	t.Log(wide)
}
