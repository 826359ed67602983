// Package lz4 encodes and decodes the LZ4 frames of Kafka's clients: one frame of
// independent blocks, with optional content size and checksums, and no
// dictionary.
package lz4
