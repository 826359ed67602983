// Package baseline holds the smallest programs that do the work a broker and its
// client cannot avoid: move, checksum and write bytes. They show how fast a
// machine can be. Each side runs in its own process, as broker and client do, so
// that the figures are comparable. It requires Linux.
package baseline
