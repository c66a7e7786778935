package ports

var faultTexts = [FaultKinds]string{
	FaultNone:                  "served",
	FaultOther:                 "unknown region error",
	FaultNotLeader:             "not leader",
	FaultRegionNotFound:        "region not found",
	FaultKeyNotInRegion:        "key not in region",
	FaultEpochNotMatch:         "epoch not match",
	FaultServerIsBusy:          "server is busy",
	FaultStaleCommand:          "stale command",
	FaultStoreNotMatch:         "store not match",
	FaultRaftEntryTooLarge:     "raft entry too large",
	FaultMaxTimestampNotSynced: "max timestamp not synced",
	FaultReadIndexNotReady:     "read index not ready",
	FaultProposalInMergingMode: "proposal in merging mode",
	FaultDataIsNotReady:        "data is not ready",
	FaultRegionNotInitialized:  "region not initialized",
	FaultDiskFull:              "disk full",
	FaultRecoveryInProgress:    "recovery in progress",
	FaultFlashbackInProgress:   "flashback in progress",
	FaultFlashbackNotPrepared:  "flashback not prepared",
	FaultIsWitness:             "is witness",
	FaultMismatchPeerID:        "mismatched peer id",
	FaultBucketVersionNotMatch: "bucket version not match",
	FaultUndeterminedResult:    "undetermined result",
}

// Text returns a short description of the region error.
func (f FaultKind) Text() string {
	if int(f) < len(faultTexts) {
		return faultTexts[f]
	}
	return faultTexts[FaultOther]
}

// Text returns a short description of the cause.
func (c CauseKind) Text() string {
	switch c {
	case CauseNone:
		return "no cause"
	case CauseTimeout:
		return "timeout"
	case CauseConnection:
		return "connection failed"
	case CauseClosed:
		return "closed"
	case CauseMalformed:
		return "malformed answer"
	case CauseRejected:
		return "call rejected"
	case CauseNotFound:
		return "not known to PD"
	case CauseHung:
		return "hung"
	case CauseUnimplemented:
		return "command not implemented"
	case CauseOtherCluster:
		return "server of another cluster"
	}
	return "unknown cause"
}

// Failure returns a short description of the attempt's region error or transport failure, or "" if the attempt was
// served.
func (a *Attempt) Failure() string {
	switch {
	case a.Fault != FaultNone:
		return a.Fault.Text()
	case a.Cause != CauseNone:
		return a.Cause.Text()
	}
	return ""
}
