/** An SVG drawing of boxes, arrows and labels in one language. Its colors follow the reader's light or dark theme. */

export type Language = 'en' | 'ko';

/** A text in both languages, or one that needs no translation. */
export type Text = string | readonly [en: string, ko: string];

export type Point = readonly [x: number, y: number];

export type Rectangle = readonly [x: number, y: number, width: number, height: number];

const width = 900;

const style = `
svg { --paper: #fff; --band: #f6f8fa; --ink: #1f2328; --muted: #59636e; --line: #afb8c1; --accent: #0969da; --tint: #ddf4ff; }
@media (prefers-color-scheme: dark) {
svg { --paper: #0d1117; --band: #161b22; --ink: #e6edf3; --muted: #9198a1; --line: #484f58; --accent: #58a6ff; --tint: #12263f; } }
text { font: 13px system-ui, sans-serif; fill: var(--muted); text-anchor: middle; dominant-baseline: central; }
.name { font-size: 15px; font-weight: 600; fill: var(--ink); } .start { text-anchor: start; } .end { text-anchor: end; }
.paper { fill: var(--paper); } .band { fill: var(--band); } .faded { opacity: 0.3; }
.box { fill: var(--paper); stroke: var(--line); stroke-width: 1.5; } .box.active { fill: var(--tint); stroke: var(--accent); }
.dashed { fill: none; stroke: var(--line); stroke-width: 2; stroke-dasharray: 5 5; }
.arrow { stroke: var(--accent); stroke-width: 2; marker-end: url(#head); } #head { fill: var(--accent); }
.cell { stroke: var(--paper); stroke-width: 1.5; }
`;

const arrowhead =
  '<marker id="head" viewBox="0 0 10 10" refX="9" refY="5" markerWidth="5" markerHeight="5" orient="auto">' +
  '<path d="M0 0L10 5L0 10z"/></marker>';

/** The point at `radius` from `center`, and `turn` (0 to 1) clockwise from the top. */
export function onCircle([x, y]: Point, radius: number, turn: number): Point {
  const angle = 2 * Math.PI * turn;
  return [
    Math.round(10 * (x + radius * Math.sin(angle))) / 10,
    Math.round(10 * (y - radius * Math.cos(angle))) / 10,
  ];
}

export class Drawing {
  readonly #language: Language;
  readonly #height: number;
  readonly #title: Text;
  readonly #elements: string[] = [];

  constructor(language: Language, height: number, title: Text) {
    this.#language = language;
    this.#title = title;
    this.#height = height;
  }

  #translated(text: Text): string {
    return typeof text === 'string' ? text : text[this.#language === 'en' ? 0 : 1];
  }

  add(element: string): void {
    this.#elements.push(element);
  }

  label([x, y]: Point, text: Text, classes = ''): void {
    const translated = this.#translated(text);
    this.add(`<text x="${x}" y="${y}"${classes === '' ? '' : ` class="${classes}"`}>${translated}</text>`);
  }

  rectangle([x, y, width, height]: Rectangle, classes: string): void {
    this.add(`<rect x="${x}" y="${y}" width="${width}" height="${height}" rx="8" class="${classes}"/>`);
  }

  circle([x, y]: Point, radius: number, classes: string): void {
    this.add(`<circle cx="${x}" cy="${y}" r="${radius}" class="${classes}"/>`);
  }

  /** A rectangle with a name, and a line of detail below it. */
  box(area: Rectangle, name: Text, detail: Text, classes = 'box'): void {
    const [x, y, width, height] = area;
    this.rectangle(area, classes);
    this.label([x + width / 2, y + height / 2 - 9], name, 'name');
    this.label([x + width / 2, y + height / 2 + 11], detail);
  }

  /** A shaded region with a heading in its upper left corner. */
  band(area: Rectangle, heading: Text): void {
    this.rectangle(area, 'band');
    this.label([area[0] + 12, area[1] + 17], heading, 'name start');
  }

  arrow([x1, y1]: Point, [x2, y2]: Point): void {
    this.add(`<line x1="${x1}" y1="${y1}" x2="${x2}" y2="${y2}" class="arrow"/>`);
  }

  toString(): string {
    const size = `viewBox="0 0 ${width} ${this.#height}" width="${width}" height="${this.#height}"`;
    return [
      `<svg xmlns="http://www.w3.org/2000/svg" ${size} lang="${this.#language}">`,
      `<title>${this.#translated(this.#title)}</title>`,
      '<!-- made by npm run docs (diagrams) -->',
      `<style>${style}</style>`,
      arrowhead,
      '<rect width="100%" height="100%" rx="8" class="paper"/>',
      ...this.#elements,
      '</svg>\n',
    ].join('\n');
  }
}
