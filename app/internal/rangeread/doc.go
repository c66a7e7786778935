// Package rangeread has what packages dump and backup need to read a whole key range: pages of bounded size, concurrent
// reads of regions, a check of the GC safe point after the last read, and a search for raw or transactional keys.
package rangeread
