;; The inner loops of vector search. A scorer takes the blocks of codes from $at to $end, of
;; which there is at least one, and writes one f32 for each code to $out. `coders.ts` has the layouts.
;; After a change, run `node scripts/vector-kernel.js`.
(module
  (memory (export "memory") 2)

  ;; Lists as u16 from $out on the numbers of the first $count scores that are not below $floor.
  ;; $count is a multiple of 4. Returns the end of the list.
  (func (export "pick") (param $at i32) (param $count i32) (param $floor f32) (param $out i32)
    (result i32)
    (local $slot i32) (local $hits i32)
    (loop $fours
      (i32x4.bitmask (f32x4.lt (v128.load (local.get $at)) (f32x4.splat (local.get $floor))))
      (if (local.tee $hits (i32.xor (i32.const 15)))
        (then
          (loop $each
            (i32.store16 (local.get $out) (i32.add (local.get $slot) (i32.ctz (local.get $hits))))
            (local.set $out (i32.add (local.get $out) (i32.const 2)))
            (i32.and (local.get $hits) (i32.sub (local.get $hits) (i32.const 1)))
            (br_if $each (local.tee $hits)))))
      (local.set $at (i32.add (local.get $at) (i32.const 16)))
      (local.tee $slot (i32.add (local.get $slot) (i32.const 4)))
      (br_if $fours (i32.lt_u (local.get $count))))
    (local.get $out))

  ;; The query lies from address 0 to $queryEnd. It has a table of 16 bytes for each half of a code's
  ;; byte. No entry exceeds 63, so four of them add up within a byte.
  ;; A score is (the sum of the entries * $step + $base) * the code's factor + $weight * its offset.
  (func (export "scoreSigns")
    (param $at i32) (param $end i32) (param $out i32) (param $queryEnd i32)
    (param $step f32) (param $base f32) (param $weight f32)
    (local $query i32) (local $quarter i32)
    (local $nibble v128) (local $a v128) (local $b v128) (local $low v128) (local $high v128)
    (local.set $nibble (i8x16.splat (i32.const 0x0f)))
    (loop $blocks
      (local.set $low (local.tee $high (i32x4.splat (local.tee $query (i32.const 0)))))
      (loop $pairs
        (local.set $a (v128.load (local.get $at)))
        (local.set $b (v128.load offset=16 (local.get $at)))
        (v128.load (local.get $query))
        (i8x16.swizzle (v128.and (local.get $a) (local.get $nibble)))
        (v128.load offset=16 (local.get $query))
        (i8x16.swizzle (v128.and (i32x4.shr_u (local.get $a) (i32.const 4)) (local.get $nibble)))
        (i8x16.add)
        (v128.load offset=32 (local.get $query))
        (i8x16.swizzle (v128.and (local.get $b) (local.get $nibble)))
        (i8x16.add)
        (v128.load offset=48 (local.get $query))
        (i8x16.swizzle (v128.and (i32x4.shr_u (local.get $b) (i32.const 4)) (local.get $nibble)))
        (local.set $a (i8x16.add))
        ;; Widening would need shuffles, which the swizzles keep busy. So $high sums the odd bytes,
        ;; and $low both bytes as one number, from which the odd ones are subtracted afterwards.
        (local.set $low (i16x8.add (local.get $low) (local.get $a)))
        (local.set $high (i16x8.add (local.get $high) (i16x8.shr_u (local.get $a) (i32.const 8))))
        (local.set $at (i32.add (local.get $at) (i32.const 32)))
        (local.tee $query (i32.add (local.get $query) (i32.const 64)))
        (br_if $pairs (i32.ne (local.get $queryEnd))))
      (local.set $low (i16x8.sub (local.get $low) (i16x8.shl (local.get $high) (i32.const 8))))
      (local.set $quarter (i32.const 4))
      (loop $quarters
        (local.get $out)
        (i8x16.shuffle 0 1 16 17 2 3 18 19 4 5 20 21 6 7 22 23 (local.get $low) (local.get $high))
        (f32x4.convert_i32x4_s (i32x4.extend_low_i16x8_u))
        (f32x4.mul (f32x4.splat (local.get $step)))
        (f32x4.add (f32x4.splat (local.get $base)))
        (f32x4.mul (v128.load (local.get $at)))
        (f32x4.mul (v128.load offset=64 (local.get $at)) (f32x4.splat (local.get $weight)))
        (v128.store (f32x4.add))
        (i8x16.shuffle 4 5 6 7 8 9 10 11 12 13 14 15 0 1 2 3 (local.get $low) (local.get $low))
        (local.set $low)
        (i8x16.shuffle 4 5 6 7 8 9 10 11 12 13 14 15 0 1 2 3 (local.get $high) (local.get $high))
        (local.set $high)
        (local.set $at (i32.add (local.get $at) (i32.const 16)))
        (local.set $out (i32.add (local.get $out) (i32.const 16)))
        (br_if $quarters (local.tee $quarter (i32.sub (local.get $quarter) (i32.const 1)))))
      (local.tee $at (i32.add (local.get $at) (i32.const 64)))
      (br_if $blocks (i32.lt_u (local.get $end)))))

  ;; The query is an f32 for each dimension, from address 0 to $queryEnd.
  ;; A score is the dot product if $isDot is 1, and otherwise minus half the squared distance.
  (func (export "scoreFloats")
    (param $at i32) (param $end i32) (param $out i32) (param $queryEnd i32) (param $isDot i32)
    (local $query i32) (local $sum v128) (local $x v128) (local $y v128)
    (loop $blocks
      (local.set $sum (i32x4.splat (local.tee $query (i32.const 0))))
      (loop $dimensions
        (local.set $x (v128.load (local.get $at)))
        (local.set $y (v128.load32_splat (local.get $query)))
        (if (i32.eqz (local.get $isDot))
          (then (local.set $x (local.tee $y (f32x4.sub (local.get $x) (local.get $y))))))
        (local.set $sum (f32x4.add (local.get $sum) (f32x4.mul (local.get $x) (local.get $y))))
        (local.set $at (i32.add (local.get $at) (i32.const 16)))
        (local.tee $query (i32.add (local.get $query) (i32.const 4)))
        (br_if $dimensions (i32.ne (local.get $queryEnd))))
      (local.get $out)
      (f32x4.splat (select (f32.const 1) (f32.const -0.5) (local.get $isDot)))
      (v128.store (f32x4.mul (local.get $sum)))
      (local.set $out (i32.add (local.get $out) (i32.const 16)))
      (br_if $blocks (i32.lt_u (local.get $at) (local.get $end))))))
