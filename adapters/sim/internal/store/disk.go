package store

import "github.com/tikvx/tikvx/ports/enum"

// DiskUsage says how full the disk of a store is (components/tikv_util/src/sys/disk.rs: DiskUsage).
type DiskUsage uint8

// The states of a disk.
const (
	DiskNormal DiskUsage = iota
	// DiskAlmostFull rejects writes, except those that are allowed on an almost full disk.
	DiskAlmostFull
	// DiskAlreadyFull rejects all writes.
	DiskAlreadyFull
)

// String implements [fmt.Stringer].
func (u DiskUsage) String() string {
	return enum.Name(u, "DiskUsage", []string{
		DiskNormal: "normal", DiskAlmostFull: "almost full", DiskAlreadyFull: "already full",
	})
}
