// Package load has workloads whose results can be checked: the answers that the clients got are compared with what the
// cluster keeps. They use the client as applications do, in tasks of a simulated world. [Bank] can also run in
// goroutines.
//
//	bank         money moves between accounts                        [BankLoad]
//	scan         pairs of keys, scanned in both directions            [ScanLoad]
//	raw-cas      registers of raw keys, compared and swapped          [SwapLoad]
//	list-append  lists that grow; reads show the order of appends      [AppendLoad]
//	cycle        a ring whose nodes change places                     [CycleLoad]
//	write-skew   write skew, which snapshot isolation allows          [SkewLoad]
//	register     one key a transaction, in one order                  [RegisterLoad]
//	own-writes   transactions that read what they have written        [OwnLoad]
//	duty         the same without write skew, since what is read is locked [DutyLoad]
//	stock        counts that are locked, or not                        [StockLoad]
//	index        rows with unique names                                [IndexLoad]
//	queue        jobs that workers of all kinds take once              [QueueLoad]
//	bulk         loads that are larger than their buffers              [BulkLoad]
//	raw-batch    raw keys, many at a time, some with a life           [BatchLoad]
//	admin        ranges that are split, deleted, destroyed and flashed back [AdminLoad]
//	patience     one call after the other while a store stays ill     [PatienceLoad]
//
// A [Workload] says how to prepare its data, what one step of a [Task] is, and what must hold in the end.
package load
