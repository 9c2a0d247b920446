/** Describes failed requests and warnings in both languages. Nodes report errors in English, with a code and an outcome. */

import type { ProblemBody, ProblemCode } from '../src/http/api/problem.ts';
import { phrase } from './messages.ts';
import type { Notice } from './notice.ts';

export type Problem = Partial<Pick<ProblemBody, 'code' | 'outcome'>> & { readonly detail: string };

/** An error response from the node. */
export class ApiError extends Error {
  readonly problem: Problem;

  constructor(problem: Problem) {
    super(problem.detail);
    this.problem = problem;
  }
}

/** A request that the page has not sent, because the browser would remove a name `.` or `..` from its path. */
export class DotNameError extends Error {}

/** Returns the response if it is a success or a 300 (siblings). @throws ApiError otherwise */
export async function checkResponse(response: Response): Promise<Response> {
  if (response.ok || response.status === 300) return response;
  const problem = (await response.json().catch(() => ({}))) as Partial<Problem>;
  throw new ApiError({ detail: `HTTP ${response.status}`, ...problem });
}

/** The type checker requires a sentence for every code. */
const problemsInKorean: Readonly<Record<ProblemCode, string>> = {
  'quorum-unreachable': '정족수만큼의 복제본에 닿지 못했습니다.',
  'deadline-exceeded': '정족수가 제시간에 응답하지 않았습니다.',
  overloaded: '노드가 과부하 상태입니다.',
  unavailable: '지금은 노드가 이 요청을 처리할 수 없습니다.',
  'pair-too-large': '키와 값이 너무 큽니다.',
  'clock-offset': '시계 오차가 한도를 넘었습니다.',
  'storage-failed': '저장소가 고장 났습니다.',
  'storage-full': '저장 공간이 가득 찼습니다.',
  corrupt: '저장된 데이터가 손상되었습니다.',
  protocol: '다른 노드가 잘못된 응답을 보냈습니다.',
  straggler: '쓰기가 너무 늦게 도착했습니다.',
  unsupported: '이 작업을 지원하지 않는 노드가 있습니다.',
  siblings: '이 키에는 동시 값이 여럿 있습니다.',
  'siblings-full': '이 키의 동시 값이 한도에 이르렀습니다.',
  invalid: '입력이 올바르지 않거나 지금은 할 수 없는 요청입니다.',
  'not-found': '그런 키가 없습니다.',
  'no-such-page': '이 노드에는 그런 기능이 없습니다.',
  'no-such-path': '값에 해당 경로가 없습니다.',
  'method-not-allowed': '허용되지 않는 메서드입니다.',
  'precondition-failed': '조건이 맞지 않습니다.',
  'idempotency-key-reused': '다른 요청에 쓰인 멱등성 키입니다.',
  'not-acceptable': '값을 요청한 형식으로 보낼 수 없습니다.',
  'wrong-type': '키에 다른 종류의 값이 있습니다.',
  'patch-failed': '패치를 이 값에 적용할 수 없습니다.',
  'feed-off': '변경 피드가 꺼져 있습니다.',
  'cursor-expired': '이 커서 뒤의 변경 기록이 이미 삭제되었습니다.',
  unauthorized: '로그인이 필요합니다.',
  forbidden: '이 사용자에게는 권한이 없습니다.',
  'protected-mode': '비밀번호가 없으면 같은 컴퓨터의 클라이언트만 받습니다.',
  'tls-required': 'TLS로 접속해야 합니다.',
  'host-refused': '알 수 없는 호스트 이름입니다.',
  'origin-refused': '다른 사이트에서 온 요청은 받지 않습니다.',
  'body-too-large': '요청 본문이 너무 큽니다.',
  'answer-too-large': '응답이 너무 큽니다.',
  'unsupported-media-type': '지원하지 않는 미디어 형식입니다.',
  'request-timeout': '요청이 제시간에 도착하지 않았습니다.',
  'headers-too-large': '요청 헤더가 너무 큽니다.',
  internal: '노드에 내부 오류가 났습니다.',
};

const outcomesInKorean: Readonly<Record<ProblemBody['outcome'], string>> = {
  fail: ' 아무것도 바뀌지 않았습니다.',
  unknown: ' 반영되었을 수도 있습니다.',
  none: '',
};

export function problemInKorean({ code = 'internal', outcome = 'none', detail }: Problem): string {
  const [, reached, all] = /^only (\d+) of (\d+) replicas/.exec(detail) ?? [];
  const counts = reached === undefined ? '' : ` 복제본 ${all}개 중 ${reached}개뿐입니다.`;
  return problemsInKorean[code] + counts + outcomesInKorean[outcome];
}

export function describeError(error: unknown): Notice {
  if (error instanceof DotNameError) return { text: phrase('dotName') };
  if (!(error instanceof ApiError)) return { text: phrase('notAnswered') };
  const { code, detail } = error.problem;
  if (code === 'unauthorized') return { text: phrase('unauthorized') };
  if (code === 'precondition-failed') return { text: phrase('changedMeanwhile') };
  return { text: [detail, problemInKorean(error.problem)], original: detail };
}

/** Translates a warning about a planned membership change (`src/topology/changes.ts`). */
export function describeWarning(warning: string): Notice {
  const [, left, wanted] = /^Only (\d+) .* instead of (\d+) until/.exec(warning) ?? [];
  const korean =
    left === undefined
      ? '노드가 이 변경에 대해 경고했습니다.'
      : `노드가 ${left}개만 남습니다. 다른 노드가 참가할 때까지 키의 복제본은 ${wanted}개가 아니라 ${left}개입니다.`;
  return { text: [warning, korean], original: warning };
}
