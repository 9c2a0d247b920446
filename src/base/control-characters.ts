/** Keeps users' text from ending a line, or from controlling a terminal. */

/** C0, DEL and C1, the line and paragraph separators, and the characters that reorder text. */
const controlCharacter = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/**
 * Replaces each control character by an escape such as `\u001b`. JSON has the same escapes, so a JSON text keeps its value, unless
 * it has tabs or line ends between its tokens.
 *
 * @param own matches, as its only group, the control sequences that the caller has put into the text itself. They are kept
 */
export function escapeControls(text: string, own?: RegExp): string {
  if (own === undefined) return text.replace(controlCharacter, escapeOf);
  return text
    .split(own)
    .map((part, at) => (at % 2 === 0 ? escapeControls(part) : part))
    .join('');
}

function escapeOf(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
