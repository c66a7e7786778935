// Package clientgo is the root of a module that has client-go's module path and key-value API, as a thin layer over
// tikvx. A program switches to this module with a replace directive in its go.mod. tikvx's docs/migration.md shows the
// directive, and lists the differences from client-go.
//
// The signatures are those of client-go v2.0.7. With the build tag valueentry, Get and BatchGet are those of its later
// versions, which return a kv.ValueEntry.
package clientgo
