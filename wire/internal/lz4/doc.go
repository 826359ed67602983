// Package lz4 decodes the LZ4 frames that Kafka clients write: one frame of
// independent blocks, with optional content size and checksums, and no
// dictionary.
package lz4
