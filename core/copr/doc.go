// Package copr runs a coprocessor plan on key ranges. [Query] is the root machine. It returns the results one [Part] at
// a time, and its caller's request for the next part is an event.
//
// A task is a list of ranges for which no part exists yet, and that list is its only essential state. A query begins as
// one task. When a worker has found the region in which its task begins, it keeps the ranges in that region or bucket,
// and queues the others as a new task. A reply turns all of the task's ranges into a part, or a page of them. Every
// retry cuts the task again by the region that it finds. These invariants follow:
//
//   - Each key of the query belongs to exactly one task or part, however regions change.
//   - Tasks are started in scan order, and a worker is free whenever the first unfinished task is queued. The task that
//     the caller waits for can therefore always be sent.
//   - All other tasks are held back: they are not sent while the unread parts exceed [Spec].Unread, and not started
//     while a call waits for a slot under the store limit.
//   - An ordered query returns a task's error only after all parts before that task.
//   - A part is returned only after a check of the GC safe point that began after the part's reply arrived.
package copr
