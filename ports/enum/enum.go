// Package enum names the values of tikvx's enumerations. Applications do not need it, and it may change in any release.
package enum

import "strconv"

// Name returns names[v]. For a value without a name it returns the type and the number, such as "LockKind(42)".
func Name[E ~uint8 | ~uint16 | ~int](v E, typeName string, names []string) string {
	if v >= 0 && int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return typeName + "(" + strconv.Itoa(int(v)) + ")"
}
