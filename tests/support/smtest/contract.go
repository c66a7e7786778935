package smtest

import (
	"fmt"
	"reflect"
	"strings"
	"unsafe"

	"github.com/tikvx/tikvx/core/sm"
)

// TB is the part of testing.TB that Contract needs.
type TB interface {
	Helper()
	Errorf(format string, args ...any)
}

// Contract checks that a clone of m shares no memory with m, and that m's fingerprint covers every field. It changes
// each field of a clone in turn: the clone's fingerprint must change and the original's must not. As many fields of m
// as possible should be set, because nothing behind a nil pointer or an empty slice can be checked.
func Contract[T any, P sm.Cloneable[T]](t TB, m P) {
	t.Helper()
	before := rawFingerprint(m)
	var pristine T
	m.CloneInto(&pristine)
	if rawFingerprint(P(&pristine)) != before {
		t.Errorf("%T: the clone's fingerprint differs from the original's", m)
		return
	}
	for _, problem := range findAliases(reflect.ValueOf(m).Elem(), reflect.ValueOf(&pristine).Elem(), "") {
		t.Errorf("%T: %s", m, problem)
	}
	all := mutator{target: -1}
	all.visit(reflect.ValueOf(&pristine).Elem(), "")
	if len(all.problems) > 0 {
		t.Errorf("%T: %s", m, strings.Join(all.problems, "; "))
		return
	}
	checked := 0
	for i := 0; ; i++ {
		var clone T
		m.CloneInto(&clone)
		w := mutator{target: i, sizes: all.sizes}
		w.visit(reflect.ValueOf(&clone).Elem(), "")
		if w.changed == "" {
			break
		}
		checked++
		if rawFingerprint(m) != before {
			t.Errorf("%T: a change of the clone's %s shows in the original", m, w.changed)
			return
		}
		if rawFingerprint(P(&clone)) == before {
			t.Errorf("%T: the fingerprint does not cover %s", m, w.changed)
		}
	}
	if checked == 0 && reflect.TypeFor[T]().Size() > 0 {
		t.Errorf("%T: nothing to check", m)
	}
}

func rawFingerprint(m sm.Machine) uint64 {
	h := sm.NewHash()
	h.Raw = true
	m.Fingerprint(h)
	return h.Sum()
}

// mutator visits every mutable location in a value in a fixed order, and changes the location with the index target.
type mutator struct {
	target, n int
	changed   string
	problems  []string
	// sizes lists the size of each value, in the order of visits, and next is the index of the next value. The first pass
	// fills in sizes, so that later passes skip the values that do not contain the target.
	sizes []valueSize
	next  int
}

// valueSize describes one visited value. locations counts the places in it that the mutator can change, and values
// counts the value itself and all values nested in it.
type valueSize struct{ locations, values int }

// isTarget counts a location and reports whether it is the one to change.
func (w *mutator) isTarget(path string) bool {
	hit := w.n == w.target
	if hit {
		w.changed = path
	}
	w.n++
	return hit
}

func (w *mutator) visit(v reflect.Value, path string) {
	switch i, first := w.next, w.n; {
	case w.changed != "":
	case i == len(w.sizes):
		w.sizes, w.next = append(w.sizes, valueSize{}), i+1
		w.visitKind(v, path)
		w.sizes[i] = valueSize{w.n - first, w.next - i}
	case first+w.sizes[i].locations <= w.target:
		w.n, w.next = first+w.sizes[i].locations, i+w.sizes[i].values
	default:
		w.next++
		w.visitKind(v, path)
	}
}

func (w *mutator) visitKind(v reflect.Value, path string) {
	v = writable(v)
	switch v.Kind() {
	case reflect.Bool:
		if w.isTarget(path) {
			v.SetBool(!v.Bool())
		}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		if w.isTarget(path) {
			v.SetInt(v.Int() ^ 1)
		}
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		if w.isTarget(path) {
			v.SetUint(v.Uint() ^ 1)
		}
	case reflect.Float32, reflect.Float64:
		if w.isTarget(path) {
			v.SetFloat(v.Float() + 1)
		}
	case reflect.String:
		if w.isTarget(path) {
			v.SetString(v.String() + "'")
		}
	case reflect.Array:
		for i := range v.Len() {
			w.visit(v.Index(i), fmt.Sprintf("%s[%d]", path, i))
		}
	case reflect.Struct:
		w.visitStruct(v, path)
	case reflect.Slice:
		w.visitSlice(v, path)
	case reflect.Pointer:
		w.visitPointer(v, path)
	case reflect.Map:
		w.visitMap(v, path)
	default:
		w.problems = append(w.problems, fmt.Sprintf("%s of kind %s: tag it", path, v.Kind()))
	}
}

func (w *mutator) visitStruct(v reflect.Value, path string) {
	for i := 0; i < v.NumField() && w.changed == ""; i++ {
		f := v.Type().Field(i)
		if f.Name == "_" {
			continue
		}
		switch f.Tag.Get("fp") {
		case "-":
			continue
		case "shared":
			field := writable(v.Field(i))
			field.Set(deepCopy(field))
		}
		w.visit(v.Field(i), path+"."+f.Name)
	}
}

func (w *mutator) visitSlice(v reflect.Value, path string) {
	if w.isTarget(path + " (one element more)") {
		grown := reflect.MakeSlice(v.Type(), v.Len(), v.Len()+1)
		reflect.Copy(grown, v)
		v.Set(grown.Slice(0, v.Len()+1))
		return
	}
	if v.Len() > 0 && w.isTarget(path+" (one element less)") {
		v.Set(v.Slice(0, v.Len()-1))
		return
	}
	for i := range v.Len() {
		w.visit(v.Index(i), fmt.Sprintf("%s[%d]", path, i))
	}
}

func (w *mutator) visitPointer(v reflect.Value, path string) {
	if v.IsNil() {
		if w.isTarget(path + " (set)") {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return
	}
	if w.isTarget(path + " (nil)") {
		v.SetZero()
		return
	}
	w.visit(v.Elem(), path)
}

func (w *mutator) visitMap(v reflect.Value, path string) {
	if w.isTarget(path + " (one entry more)") {
		k := reflect.New(v.Type().Key()).Elem()
		for n := int64(1); v.MapIndex(k).IsValid(); n++ {
			switch {
			case k.CanInt():
				k.SetInt(n)
			case k.CanUint():
				k.SetUint(uint64(n))
			case k.Kind() == reflect.String:
				k.SetString(fmt.Sprint(n))
			}
		}
		if v.IsNil() {
			v.Set(reflect.MakeMap(v.Type()))
		}
		v.SetMapIndex(k, reflect.Zero(v.Type().Elem()))
		return
	}
	if v.Len() == 0 {
		return
	}
	iter := v.MapRange()
	iter.Next()
	if w.isTarget(path + " (one entry less)") {
		v.SetMapIndex(iter.Key(), reflect.Value{})
		return
	}
	elem := reflect.New(v.Type().Elem()).Elem()
	elem.Set(iter.Value())
	entry := mutator{target: w.target, n: w.n} // each pass may get another entry, so its sizes are not kept
	entry.visit(elem, path+"[…]")
	w.n, w.changed, w.problems = entry.n, entry.changed, append(w.problems, entry.problems...)
	v.SetMapIndex(iter.Key(), elem)
}

// writable returns v such that it can be set even when its field is unexported.
func writable(v reflect.Value) reflect.Value {
	if v.CanSet() || !v.CanAddr() {
		return v
	}
	return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
}

// deepCopy returns a copy of v that shares no memory with it.
func deepCopy(v reflect.Value) reflect.Value {
	dst := reflect.New(v.Type()).Elem()
	dst.Set(v)
	unshare(dst)
	return dst
}

// unshare replaces the slices, pointers and maps in v with deep copies.
func unshare(v reflect.Value) {
	v = writable(v)
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			unshare(v.Field(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			unshare(v.Index(i))
		}
	case reflect.Slice:
		if v.IsNil() {
			return
		}
		fresh := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(fresh, v)
		for i := range fresh.Len() {
			unshare(fresh.Index(i))
		}
		v.Set(fresh)
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return
		}
		if v.Kind() == reflect.Interface && v.Elem().Kind() != reflect.Pointer {
			return
		}
		from := v.Elem()
		if v.Kind() == reflect.Interface {
			from = from.Elem()
		}
		fresh := reflect.New(from.Type())
		fresh.Elem().Set(from)
		unshare(fresh.Elem())
		v.Set(fresh)
	case reflect.Map:
		if v.IsNil() {
			return
		}
		fresh := reflect.MakeMap(v.Type())
		for iter := v.MapRange(); iter.Next(); {
			fresh.SetMapIndex(iter.Key(), deepCopy(iter.Value()))
		}
		v.Set(fresh)
	}
}

// findAliases lists the memory that a clone shares with its original. Contract's mutations reveal most sharing, but not
// shared spare capacity or shared empty slices.
func findAliases(a, b reflect.Value, path string) []string {
	a, b = writable(a), writable(b)
	var problems []string
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			f := a.Type().Field(i)
			if tag := f.Tag.Get("fp"); tag != "-" && tag != "shared" {
				problems = append(problems, findAliases(a.Field(i), b.Field(i), path+"."+f.Name)...)
			}
		}
	case reflect.Array:
		for i := range a.Len() {
			problems = append(problems, findAliases(a.Index(i), b.Index(i), fmt.Sprintf("%s[%d]", path, i))...)
		}
	case reflect.Slice:
		if a.Cap() > 0 && b.Cap() > 0 && a.Type().Elem().Size() > 0 && a.Pointer() == b.Pointer() {
			return []string{"the clone shares the memory of " + path}
		}
		for i := range min(a.Len(), b.Len()) {
			problems = append(problems, findAliases(a.Index(i), b.Index(i), fmt.Sprintf("%s[%d]", path, i))...)
		}
	case reflect.Pointer, reflect.Map:
		if !a.IsNil() && a.Pointer() == b.Pointer() {
			return []string{"the clone shares the memory of " + path}
		}
		if a.Kind() == reflect.Pointer && !a.IsNil() && !b.IsNil() {
			return findAliases(a.Elem(), b.Elem(), path)
		}
	}
	return problems
}
