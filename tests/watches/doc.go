// Package watches tests, through the public API and in virtual time, that watches move, do no harm, and end only when
// they must.
package watches
