package simtest_test

import "testing"

// TestExamples runs the examples as tests.
func TestExamples(own *testing.T) {
	t = own
	ExampleRunBoth()
	ExampleWorld_Script()
}
