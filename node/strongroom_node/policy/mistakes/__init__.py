"""Find the rules that parse, but cannot do what their author means. A write rejects them; stored ones stay. No I/O."""
