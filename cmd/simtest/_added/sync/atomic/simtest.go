package atomic

// SimPause is simPause of package sync, which sets it.
var SimPause func(skip int)
