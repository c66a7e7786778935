package tablemodel

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/app/tuple"
)

// StateIn returns the state of an index in a stored catalog, or "".
func StateIn(catalog []byte, index tuple.Space) string {
	var c struct {
		Indexes map[string]struct{ State string }
	}
	_ = json.Unmarshal(catalog, &c) // a missing catalog lists nothing
	return c.Indexes[index.String()].State
}

// Exact is the invariant, written without package table: a ready index has exactly the entries of the records.
func Exact(data map[string][]byte) error {
	for _, ix := range []struct {
		records, space tuple.Of1[string]
		unique         bool
		words          func(Record) []string
	}{
		{IDs, Cities, false, cityOf}, {IDs, Emails, true, emailOf},
		{IDs, Tags, false, tagsOf}, {IDs, Aliases, true, aliasesOf},
		{UserIDs, UserCities, false, cityOf}, {UserIDs, UserEmails, true, emailOf},
	} {
		if StateIn(data[string(tuple.Space(ix.records).Key())], tuple.Space(ix.space)) != "ready" {
			continue
		}
		want, got := map[string]string{}, map[string]string{}
		for key, value := range data {
			if ix.space.Range().Contains([]byte(key)) {
				got[key] = string(value)
			}
			if !ix.records.Range().Contains([]byte(key)) {
				continue
			}
			var r Record
			if err := json.Unmarshal(value, &r); err != nil {
				return err
			}
			for _, word := range ix.words(r) {
				entry := string(tuple.Of2[string, string](ix.space).Key(word, r.ID))
				if ix.unique {
					entry = string(ix.space.Key(word))
				}
				if other := want[entry]; other != "" && other != key {
					return fmt.Errorf("wrong index: two records have the key %q", entry)
				}
				want[entry] = key
			}
		}
		if !maps.Equal(want, got) {
			return fmt.Errorf("wrong index: it has %q, not %q", got, want)
		}
	}
	return nil
}

// These functions return the words under which each index lists a record.
func cityOf(r Record) []string { return []string{r.City} }
func emailOf(r Record) []string {
	return slices.DeleteFunc([]string{r.Email}, func(s string) bool { return s == "" })
}
func tagsOf(r Record) []string    { return strings.Fields(r.City) }
func aliasesOf(r Record) []string { return strings.Fields(r.Email) }
