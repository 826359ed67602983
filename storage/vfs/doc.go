// Package vfs is the file system as the rest of Teralog sees it: OS for the machine's, and MemFS
// for one in memory that can fail, fill up and lose power. It knows nothing of logs.
//
// Invariants:
//
//   - Both implementations keep the contract of FS, and one set of tests checks them against it.
//   - After a power cut, MemFS keeps only what that contract makes durable, plus a seeded part of the rest.
//   - A call that a platform lacks returns errors.ErrUnsupported, and Fallbacks reports it.
package vfs
