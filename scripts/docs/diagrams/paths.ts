/** The diagrams of the write path and the read path. */

import { Drawing, type Language, type Text } from './drawing.ts';

const memory: Text = ['Memory', '메모리'];
const disk: Text = ['Disk', '디스크'];
const memtable: Text = ['Memtable', '멤테이블'];
const bloomFilter: Text = ['Bloom filter', '블룸 필터'];

function drawReplication(drawing: Drawing): void {
  drawing.box([12, 20, 138, 60], ['Client', '클라이언트'], 'SET user:7 ann');
  drawing.box([258, 20, 138, 60], ['Coordinator', '중재자'], ['any node', '어느 노드든']);
  drawing.box([504, 20, 138, 60], ['Leader', '리더'], ['orders the writes', '쓰기 순서 결정'], 'box active');
  drawing.box(
    [750, 20, 138, 60],
    ['2 followers', '팔로워 둘'],
    ['one reply suffices', '응답은 하나면 충분'],
    'box active',
  );
  const exchanges: readonly (readonly [request: Text, reply: Text])[] = [
    [['request', '요청'], 'OK'],
    [
      ['forward', '전달'],
      ['committed', '커밋 완료'],
    ],
    [
      ['log entry', '로그 항목'],
      ['stored', '저장 완료'],
    ],
  ];
  for (const [at, [request, reply]] of exchanges.entries()) {
    const left = 154 + at * 246;
    drawing.arrow([left, 42], [left + 100, 42]);
    drawing.label([left + 50, 28], request);
    drawing.arrow([left + 100, 58], [left, 58]);
    drawing.label([left + 50, 73], reply);
  }
}

export function drawWritePath(language: Language): Drawing {
  const drawing = new Drawing(language, 380, ['The write path', '쓰기 경로']);
  drawReplication(drawing);
  drawing.label([450, 116], ['Inside each of the three replicas', '세 복제본 각각의 내부'], 'name');
  drawing.band([12, 136, 876, 96], memory);
  drawing.band([12, 272, 876, 96], disk);
  drawing.box([120, 154, 160, 60], ['The write', '쓰기'], 'user:7 = ann', 'box active');
  drawing.arrow([200, 218], [200, 286]);
  drawing.label([210, 252], ['1. append', '1. 덧붙이기'], 'start');
  drawing.box(
    [120, 290, 160, 60],
    ['Commit log', '커밋 로그'],
    ['replayed after a crash', '장애 후 복구에 사용'],
  );
  drawing.arrow([284, 184], [406, 184]);
  drawing.label([345, 169], ['2. insert', '2. 기록']);
  drawing.box([410, 154, 160, 60], memtable, ['recent writes', '최근의 쓰기']);
  drawing.arrow([490, 218], [490, 286]);
  drawing.label([500, 252], ['3. flush when full', '3. 가득 차면 플러시'], 'start');
  drawing.box([410, 290, 160, 60], 'SSTable', ['sorted, immutable', '정렬된 불변 파일']);
  drawing.arrow([574, 320], [696, 320]);
  drawing.label([635, 305], ['4. compact', '4. 컴팩션']);
  drawing.box(
    [700, 290, 170, 60],
    ['Merged SSTable', '병합된 SSTable'],
    ['newest versions only', '최신 버전만 유지'],
  );
  return drawing;
}

export function drawReadPath(language: Language): Drawing {
  const drawing = new Drawing(language, 290, ['The read path', '읽기 경로']);
  drawing.band([12, 12, 876, 116], memory);
  drawing.band([12, 168, 876, 110], disk);
  const steps: readonly (readonly [outcomeBefore: Text, name: Text, detail: Text])[] = [
    ['GET', ['Row cache', '행 캐시'], ['hot data', '자주 읽는 데이터']],
    [['miss', '없음'], memtable, ['recent writes', '최근의 쓰기']],
    [['miss', '없음'], bloomFilter, ['of the newer file', '새 파일의 필터']],
    [['not here', '확실히 없음'], bloomFilter, ['of the older file', '오래된 파일의 필터']],
  ];
  for (const [at, [outcomeBefore, name, detail]] of steps.entries()) {
    const left = 24 + at * 214;
    drawing.arrow([left, 80], [left + 74, 80]);
    drawing.label([left + 36, 65], outcomeBefore);
    drawing.box([left + 78, 50, 132, 60], name, detail, 'box active');
  }
  drawing.box([530, 194, 132, 60], 'SSTable', ['is skipped', '읽지 않고 건너뜀'], 'dashed');
  drawing.arrow([810, 114], [810, 190]);
  drawing.label([800, 148], ['perhaps here', '있을 수도 있음'], 'end');
  drawing.box([744, 194, 132, 60], 'SSTable', ['one block is read', '블록 하나만 읽음'], 'box active');
  return drawing;
}
