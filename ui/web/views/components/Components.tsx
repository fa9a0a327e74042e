import { PageHeader } from '../../kit/Layout';

export function Components() {
  return <PageHeader title="Components" />;
}
