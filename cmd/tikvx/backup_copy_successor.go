package main

import (
	"fmt"
	"slices"
	"time"
)

// maxHandover is how long the jobs of two clusters may run concurrently, if one is to replace the other. It allows for
// the difference between the clusters' clocks.
const maxHandover = 2 * time.Minute

// jobProblems returns the problems of job i. With --max-age, a job that a later one has replaced has none. The jobs are
// ordered by their newest timestamps.
func (c *copyStatus) jobProblems(jobs []*backupStatus, i int) backupProblems {
	s := jobs[i]
	var concurrent *backupStatus
	for _, later := range jobs[i+1:] {
		if c.oldest == 0 || !s.hasSameKeys(later) {
			continue
		}
		if later.Cluster == s.Cluster || !s.overlapsCluster(later.Cluster, jobs) {
			return nil
		}
		concurrent = later
	}
	problems := s.problems(c.oldest)
	if concurrent != nil && s.Position < c.oldest {
		problems = append(problems, fmt.Sprintf("%s does not replace this job, because their clusters were backed up "+
			"concurrently; to retire this job after a migration, move its subfolder to another prefix or delete it",
			concurrent.url))
	}
	return problems
}

// overlapsCluster reports whether a cluster has a job for the same keys that began more than maxHandover before s
// ended, and ended more than maxHandover after s began.
func (s *backupStatus) overlapsCluster(cluster uint64, jobs []*backupStatus) bool {
	return slices.ContainsFunc(jobs, func(other *backupStatus) bool {
		return other.Cluster == cluster && s.hasSameKeys(other) && s.runsPastStartOf(other) && other.runsPastStartOf(s)
	})
}

func (s *backupStatus) runsPastStartOf(other *backupStatus) bool {
	return len(other.Intervals) > 0 && s.Position.Time().Sub(other.Intervals[0].From.Time()) > maxHandover
}
