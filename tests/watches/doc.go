// Package watches tests watches through the public API and in virtual time: that they make progress, do not harm the
// cluster, and end only when they must.
package watches
