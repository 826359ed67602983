// Package emit stores the records of Delivery.Emit. A Writer is a state machine, which the
// client steps on a goroutine and the simulator with events.
//
//   - A write succeeds only when all its records are stored, and those of one key are stored in order.
//   - It fails only if one of its own records is refused. Any other failure is retried without end.
//   - No record of an abandoned write is sent after the write has ended.
package emit
