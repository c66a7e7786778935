// Package allocs checks the client's allocation budgets above the transport. The tests use a stub cluster that replies
// immediately and does not allocate. They count allocations instead of measuring time, so machine load does not affect
// them.
package allocs
