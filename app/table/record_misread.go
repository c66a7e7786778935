package table

import (
	"bytes"
	"encoding/json/jsontext"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// original holds two texts of a JSON value before [Table.Update] changes it.
type original struct {
	// stored is the text in the table. before is the program's encoding of what it has read, or nil if it has none.
	stored, before []byte
}

// isRoundedIn reports whether text has gained, at any place, the float64 that a stored integer was rounded to.
func (o original) isRoundedIn(text []byte) bool {
	var stored, before, after map[string]int
	for digits := range longIntegers(o.stored) {
		if stored == nil {
			stored, before, after = countNumbers(o.stored), countNumbers(o.before), countNumbers(text)
		}
		f, _ := strconv.ParseFloat(digits, 64)
		rounded := string(tryEncode(f))
		wasRounded := o.before == nil || before[rounded] > stored[rounded]
		if rounded != digits && wasRounded && after[rounded] > stored[rounded] {
			return true
		}
	}
	return false
}

func countNumbers(text []byte) map[string]int {
	counts := map[string]int{}
	for number := range numbersIn(text) {
		counts[number]++
	}
	return counts
}

// misreadings maps the values that a type has read inexactly to their stored texts.
type misreadings map[place]string

// place is a value with the names of the members that lead to it. All elements of an array have the same path.
type place struct{ path, value string }

// anyArray is the value of a place whose stored array is longer than the Go array.
const anyArray = "["

// misreadings returns the rounded numbers, the nulls that became values, and the shortened arrays.
func (o original) misreadings() misreadings {
	found := misreadings{}
	found.add("", o)
	return found
}

func (ms misreadings) add(path string, o original) {
	if o.before == nil || bytes.Equal(o.stored, o.before) {
		return
	}
	switch kind := jsontext.Value(o.stored).Kind(); {
	case kind == jsontext.KindNull:
		ms[place{path, string(o.before)}] += "null,"
	case kind != jsontext.Value(o.before).Kind():
	case kind == jsontext.KindNumber && !isSameNumber(string(o.stored), string(o.before)):
		ms[place{path, string(o.before)}] += string(o.stored) + ","
	case kind == jsontext.KindBeginObject:
		before := textsOf(o.before)
		values := byName(before)
		for _, m := range textsOf(o.stored) {
			if values[m.name] == nil { // the decoder ignores case
				if i := slices.IndexFunc(before, func(b valueText) bool { return strings.EqualFold(b.name, m.name) }); i >= 0 {
					m.name = before[i].name
				}
			}
			ms.add(path+"."+m.name, original{m.value, values[m.name]})
		}
	case kind == jsontext.KindBeginArray:
		stored, before := textsOf(o.stored), textsOf(o.before)
		if len(stored) > len(before) {
			ms[place{path, anyArray}] += string(o.stored)
		}
		for i := range min(len(stored), len(before)) {
			ms.add(path+".", original{stored[i].value, before[i].value})
		}
	}
}

// isSameNumber reports whether two texts have the same value. Many encoders write a float with 17 digits.
func isSameNumber(stored, read string) bool {
	want, isValid := new(big.Rat).SetString(stored)
	equals := func(text string) bool {
		got, ok := new(big.Rat).SetString(text)
		return isValid && ok && got.Cmp(want) == 0
	}
	f, _ := strconv.ParseFloat(read, 64)
	return equals(read) || !isInteger(stored) && equals(strconv.FormatFloat(f, 'e', 16, 64))
}

// areIn reports whether a text has one of the misread values at its path.
func (ms misreadings) areIn(text []byte) bool { return len(ms) > 0 && ms.areAt("", text) }

func (ms misreadings) areAt(path string, text []byte) bool {
	kind := jsontext.Value(text).Kind()
	if ms[place{path, string(text)}] != "" || kind == jsontext.KindBeginArray && ms[place{path, anyArray}] != "" {
		return true
	}
	return (kind == jsontext.KindBeginObject || kind == jsontext.KindBeginArray) &&
		slices.ContainsFunc(textsOf(text), func(m valueText) bool { return ms.areAt(path+"."+m.name, m.value) })
}

// succession says what an update has made of the elements of a slice.
type succession struct {
	stored, before, after []valueText
	// isKept says for each old element whether it is still there, unchanged.
	isKept []bool
	// hasMoves is set unless each new element succeeds the old one at its position. added then has those that equal no
	// old element.
	hasMoves bool
	added    [][]byte
}

// isAmbiguous reports whether a misread element may have another successor than the one that was assumed. An added
// element may be a changed one. Of twins, which are equal to the program but not in the table, either may have gone.
func (s succession) isAmbiguous() bool {
	gone := misreadings{}
	kept := map[string][]misreadings{}
	for i, e := range s.before {
		twins := kept[string(e.value)]
		if !s.isKept[i] {
			maps.Copy(gone, s.misreadingsOf(i))
		} else if own := s.misreadingsOf(i); len(twins) == 0 || len(twins) == 1 && !maps.Equal(twins[0], own) {
			kept[string(e.value)] = append(twins, own) // of two that differ, one differs from any third
		}
	}
	for i, e := range s.before {
		if s.isKept[i] {
			continue
		}
		own := s.misreadingsOf(i)
		for _, twin := range kept[string(e.value)] {
			if !maps.Equal(own, twin) && (s.hasMoves || s.mayHaveShifted(i, own, twin)) {
				return true
			}
		}
	}
	return slices.ContainsFunc(s.added, gone.areIn)
}

func (s succession) misreadingsOf(i int) misreadings {
	return original{s.stored[i].value, s.before[i].value}.misreadings()
}

// mayHaveShifted reports whether an element that seems changed in place may instead have pushed out a twin beside it.
// One that still has a misread value is no new element.
func (s succession) mayHaveShifted(i int, own, twin misreadings) bool {
	isTwin := func(j int) bool {
		return j >= 0 && j < len(s.before) && bytes.Equal(s.before[j].value, s.before[i].value)
	}
	return (isTwin(i-1) || isTwin(i+1)) && !own.areIn(s.after[i].value) && !twin.areIn(s.after[i].value)
}
