// Package smtest provides utilities for testing state machines. [Contract] checks a machine's cloning and fingerprint.
// [Monitor] checks that running machines follow the rules of waiting. [Runner] plays a script of events and records a
// transcript. [Regions] and [Stores] are fixed views for testing machines without the caches.
//
// # Tags
//
// Contract reads the struct tag fp of a machine's fields:
//
//	fp:"-"       does not affect behaviour (scratch memory, a borrowed reply): not checked or changed
//	fp:"shared"  immutable data that copies share on purpose (an entry of a view, borrowed
//	             keys): its contents must be in the fingerprint, but need not be copied
package smtest
