// Package isr tracks a leader's followers: how far each has replicated, which
// of them the high watermark waits for, and which ISR to propose.
//
// Only the controller changes the ISR. Until the leader learns the outcome of a
// proposal it counts the maximal ISR: the committed members and every replica
// that it has proposed to add. Whichever of them the controller elects then has
// every committed record.
package isr
