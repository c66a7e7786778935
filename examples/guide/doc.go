// Package guide holds the code of the pages in docs/guide. Its tests run each function on a simulated cluster.
package guide
