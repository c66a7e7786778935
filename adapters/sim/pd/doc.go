// Package pd simulates the placement driver: the TSO, region and store metadata, GC states, keyspaces and region
// scheduling. Package network carries the requests and responses between clients and PD.
package pd
