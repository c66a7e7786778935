//go:build lists

package parity

import (
	"strings"
	"testing"
)

// Every test that the ledger or a capability names exists. "make lists" runs this test.
func TestTablesNameExistingTests(t *testing.T) {
	tests := newCatalog("../..")
	check := func(file, header string, column int) {
		for _, r := range readTable(t, file, header) {
			if r[column] == "" {
				continue
			}
			for name := range strings.SplitSeq(r[column], "; ") {
				if why := tests.checkName(name); why != "" {
					t.Errorf("%s: %s %s: %s", file, r[0], r[1], why)
				}
			}
		}
	}
	check("ledger.tsv", ledgerHeader, 3)
	check("capabilities.tsv", capabilitiesHeader, 2)
}
