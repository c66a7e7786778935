// Package drive runs the state machines of core on the ports.
//
// An operation is a root state machine with a mailbox. It starts on the caller's goroutine: [Op.Run] steps the machine,
// performs its effects on the ports, and waits for the resulting events. No request, region or retry needs its own
// goroutine. A machine that continues after returning its result, such as a commit with secondary keys, moves with its
// mailbox to one of the driver's background loops and is then called hosted. The loops also run the tables: the
// machines that all operations share, such as the region cache.
//
// Usage, from the application layer:
//
//	gets := drive.NewPool[read.Get](d, codec)
//	…
//	op := gets.Op()
//	op.Machine.Init(key, ts, opt, d.Deadline(ctx, timeout))
//	err := op.Run(ctx)              // until the machine has answered
//	value, ok := op.Machine.Value() // the machine is not stepped in between
//	op.Release()                    // to a loop, or back to the pool
//
// A mailbox's mutex is held to append or take events, and to change the goroutine that runs the operation. The driver
// never holds two of its mutexes at once, and holds none while it calls a port or steps a machine. A port may therefore
// post events while it holds its own mutexes.
//
// The driver's only clock is [ports.Timers], and all its random numbers come from one
// seed. With deterministic ports and a host with Direct set, the driver is deterministic.
package drive
