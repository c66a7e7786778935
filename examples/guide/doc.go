// Package guide holds the code of docs/guide.md. Its tests run each function on a simulated cluster.
package guide
