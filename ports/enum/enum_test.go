package enum

import "testing"

func TestValueWithoutANamePrintsItsNumber(t *testing.T) {
	for v, want := range map[int]string{-1: "Kind(-1)", 0: "first", 1: "Kind(1)", 2: "last", 3: "Kind(3)"} {
		if got := Name(v, "Kind", []string{"first", "", "last"}); got != want {
			t.Errorf("%d: %q, want %q", v, got, want)
		}
	}
}
