package prometheus

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/ports"
)

// replicaMetrics counts replica reads and stale reads, and those that fall back to the leader.
type replicaMetrics struct {
	reads, fallbacks *prometheus.CounterVec
	replica, stale   replicaSeries
}

// replicaSeries are the series of one kind of read.
type replicaSeries struct{ reads, fallbacks prometheus.Counter }

func newReplicaMetrics() replicaMetrics {
	counters := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "tikvx", Name: name, Help: help}, []string{"kind"})
	}
	m := replicaMetrics{
		reads: counters("replica_reads_total", "Reads of a region under a replica policy, by kind: replica or stale."),
		fallbacks: counters("replica_read_fallbacks_total",
			"Replica reads and stale reads that fell back to the leader. A leader that the policy chose does not count."),
	}
	m.replica = replicaSeries{m.reads.WithLabelValues("replica"), m.fallbacks.WithLabelValues("replica")}
	m.stale = replicaSeries{m.reads.WithLabelValues("stale"), m.fallbacks.WithLabelValues("stale")}
	return m
}

// observe records a finished request.
func (m *replicaMetrics) observe(a ports.ReplicaAttempt) {
	s := &m.replica
	if a.Stale {
		s = &m.stale
	}
	if a.First {
		s.reads.Inc()
	}
	if a.Fallback {
		s.fallbacks.Inc()
	}
}
