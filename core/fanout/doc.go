// Package fanout spreads the keys of one command over regions. An [Engine] groups keys by region, splits them into
// batches, assigns each batch to a worker, and regroups a batch when its region has changed. The parent machine builds
// the requests and handles the replies.
//
// A parent holds an Engine as a field and first calls [Engine.Start]. On each step it passes the event to [Engine.Step]
// and handles the worker that Step returns. It then handles each worker that [Engine.Next] returns, until there is
// none:
//
//	call is Ready       attach a request: Engine.Send
//	call is Finished
//	  Replied           handle the reply, then Engine.Release
//	  Regroup           Engine.Regroup
//	  Failed            Engine.Fail, then Engine.Release; or end the command
//
// The command is complete when [Engine.Done] reports that nothing is left.
//
// The parent keeps its per-worker state in [Worker.Data]. Child machines in that state have addresses below the
// worker's call, and [Engine.Addressee] finds an event's recipient.
//
// [Parts] does the same for a key range whose keys are not known in advance.
//
// Machines whose workers handle something other than a region's keys use only [Set]. In core/lock, each worker takes
// one transaction through two stages. A single call removes the transaction's locks, region by region. The locks that a
// request meets are usually in one region, so an engine per transaction would add a grouping, a queue and more workers
// for a rare case.
package fanout
