// Package liveness decides which brokers are alive.
//
// Every voter keeps one heartbeat request outstanding to every broker, and the
// responses of voters list the brokers they no longer hear. A new controller
// therefore has the evidence already and needs no grace period. It fences a
// broker when
//
//   - two dials in a row are refused, or another process responds;
//   - a majority of the voters, itself included, heard nothing for 2 s;
//   - the broker applied no metadata, or could not be heard by the controller,
//     for 10 s.
//
// Time is counted in the ticks that the detector actually ran, so a voter that
// was paused does not blame the others. Safety never depends on these verdicts.
package liveness
