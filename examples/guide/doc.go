// Package guide holds the code of the manual's pages, and the recipes that they link to. The exported names are the
// recipes: copy them into your program. The tests run each function on a simulated cluster.
package guide
