/** What the SVG charts share: escaped text, and a style sheet for light and dark mode. */

const escapes: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' };

function escaped(words: string): string {
  return words.replace(/[&<>"]/g, (char) => escapes[char]!);
}

export function text(x: number, y: number, words: string, cls?: string): string {
  return `<text${cls === undefined ? '' : ` class="${cls}"`} x="${fixed(x)}" y="${fixed(y)}">${escaped(words)}</text>`;
}

export function fixed(value: number): string {
  return value.toFixed(1);
}

export const style: string = `
text { font: 12px system-ui, sans-serif; fill: #57606a; } .title { font-size: 16px; font-weight: 600; fill: #1f2328; }
.workload { font-weight: 600; fill: #1f2328; } .end { text-anchor: end; } .middle { text-anchor: middle; } .axis { stroke: #d0d7de; }
.dure { fill: #0969da; stroke: #0969da; } .redis { fill: #cf222e; stroke: #cf222e; } .etcd { fill: #1a7f37; stroke: #1a7f37; }
.kvrocks { fill: #8250df; stroke: #8250df; } .plain { fill: #8c959f; stroke: #8c959f; } .key { fill: #57606a; stroke: #57606a; } g rect { stroke: none; } g .hollow { fill: none; stroke-width: 1.5; }
@media (prefers-color-scheme: dark) { text { fill: #9198a1; } .title, .workload { fill: #e6edf3; } .axis { stroke: #30363d; }
.dure { fill: #58a6ff; stroke: #58a6ff; } .redis { fill: #ff7b72; stroke: #ff7b72; } .etcd { fill: #3fb950; stroke: #3fb950; }
.kvrocks { fill: #bc8cff; stroke: #bc8cff; } .plain { fill: #6e7681; stroke: #6e7681; } .key { fill: #9198a1; stroke: #9198a1; } }`;
